/* See tls_failure.h. */
#include "io/tls/tls_failure.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

static const char *certificate_text(long verify_result)
{
    switch (verify_result) {
    case X509_V_ERR_CERT_HAS_EXPIRED: return "the peer's certificate, or that of its CA, has expired";
    case X509_V_ERR_CERT_NOT_YET_VALID: return "the peer's certificate is not valid yet by this node's clock";
    case X509_V_ERR_INVALID_PURPOSE:
        return "the peer's certificate lacks the extended key usage for its role (clientAuth or serverAuth)";
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE: return "the peer's certificate is not signed by a trusted CA";
    default: return X509_verify_cert_error_string(verify_result);
    }
}

bool tls_failure_is_plain_text(unsigned long error)
{
    const int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
    return reason == SSL_R_WRONG_VERSION_NUMBER || reason == SSL_R_PACKET_LENGTH_TOO_LONG ||
           reason == SSL_R_HTTP_REQUEST || reason == SSL_R_UNKNOWN_PROTOCOL;
}

const char *tls_failure_text(unsigned long error, long verify_result)
{
    if (verify_result != X509_V_OK) return certificate_text(verify_result);
    if (tls_failure_is_plain_text(error)) return "the peer does not use TLS";
    switch (ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0) {
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
    case SSL_R_TLSV1_ALERT_DECRYPT_ERROR: /* it trusts another CA of the same name */
        return "the peer does not trust this node's certificate";
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED: return "the peer rejects this node's certificate as expired";
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
        return "the peer rejects this node's certificate for its key usage (clientAuth or serverAuth)";
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN: return "the peer rejects this node's certificate";
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED: return "the peer requires a client certificate";
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: return "the peer sent no certificate";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION: return "the two sides have no TLS version in common";
    case SSL_R_NO_SHARED_CIPHER: return "the two sides have no cipher in common";
    case SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE:
        return "the peer accepts none of this node's ciphers, or requires a client certificate";
    default: break;
    }
    const char *reason = ERR_reason_error_string(error);
    return reason ? reason : "the peer sent an invalid TLS message";
}
