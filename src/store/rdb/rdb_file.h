/* rdb_file: the snapshots of Redis and Valkey (dump.rdb), read and written front to back in pieces.
 *
 *   "REDIS" or "VALKEY", 4 or 3 digits: the version | items | 0xFF | <since version 5: CRC64, or 0: none>
 *
 * An item is a byte that names it and what follows: a value's type, then key and value; or something about
 * the next key (deadline, idle time), the database, the file (AUX), a library of functions. What follows is
 * described by a *form*, a few letters, so that one loop finds the end of everything: a key that nobody wants
 * is passed over without being read, and one that does not fit into a piece is gathered until it is whole.
 * That is all the memory there is: one key with its value, and the hash templates.
 *
 * Every version is read; what stops the reading is a type or an item that we do not know, also a module's
 * type. What modules keep outside of values is skipped, and noted for a warning. A snapshot is written the
 * same way, key by key, into a buffer that its user empties whenever he likes.
 *
 * Hostile files: nothing is believed that is not there; memory grows with the bytes that have come. Values
 * are only measured here, and judged by who reads them (rdb_read_value). Pure.
 * Tests: test/unit/persist/rdb_entry_test.c, test/fuzz/rdb_file_fuzz.c,
 * test/blackbox/persistence/load_test.py. */
#ifndef WEFT_STORE_RDB_RDB_FILE_H
#define WEFT_STORE_RDB_RDB_FILE_H

#include "store/rdb/rdb_long_string.h"
#include "store/rdb/rdb_template.h"

/* Items that are no keys; lower ones are types (enum rdb_type). 246, libraries of a candidate of Redis 7.0,
 * is not read. */
enum rdb_file_item {
    RDB_FILE_ITEMS = 224,         /* types are numbered upwards from 0, these downwards from 255 */
    RDB_FILE_HASH_TEMPLATE = 242, /* Redis 8.10: field names that hashes share */
    RDB_FILE_KEY_METADATA = RDB_KEY_METADATA,
    RDB_FILE_SLOT_IMPORT = 243, /* Valkey: slots come from another node */
    RDB_FILE_SLOT_INFO = 244,
    RDB_FILE_LIBRARY = 245, /* of functions: its code */
    RDB_FILE_MODULE = 247,  /* what it keeps beside keys */
    RDB_FILE_IDLE = 248,
    RDB_FILE_FREQUENCY = 249,
    RDB_FILE_NOTE = 250, /* AUX: name and value */
    RDB_FILE_SIZES = 251,
    RDB_FILE_DEADLINE_MS = 252,
    RDB_FILE_DEADLINE_S = 253,
    RDB_FILE_DATABASE = 254,
    RDB_FILE_END = 255,
};
#define RDB_FILE_WHY_MAX 256
/* More than this is never left of a piece, until the end has come. */
#define RDB_FILE_UNUSED_MAX 32

struct rdb_file_key {
    struct slice name, value; /* value: for rdb_read_value; valid during the call only */
    int64_t deadline_ms;      /* or RDB_NO_DEADLINE */
    uint64_t db;
    uint8_t type; /* enum rdb_type */
    /* Name and value are in the piece that is being read, and valid as long as that is. */
    bool in_place;
    bool is_disposable; /* the visitor may destroy the value */
    bool has_metadata;  /* of modules, which was skipped */
};

/* What returns a number returns RDB_OK, or a result that ends the reading. */
struct rdb_file_visitor {
    void *context;
    bool (*wants)(void *context, struct slice name);
    int (*key)(void *context, const struct rdb_file_key *key);
    void (*note)(void *context, struct slice name, struct slice value); /* AUX: about the file */
    int (*library)(void *context, struct slice code);                   /* also a definition of rdb_index.h */
    void (*sizes)(void *context, uint64_t db, uint64_t keys);           /* that come, as the file says */
};

struct rdb_form {
    const char *at;   /* what comes next; at its end: all is there, but for `skip` bytes */
    uint64_t skip;    /* of a string */
    uint32_t depth;   /* loops that are under way */
    struct rdb_loop { /* what is repeated, and how often still */
        const char *begin;
        uint64_t left;
    } loops[3];
};

struct rdb_file {
    const struct rdb_file_visitor *visitor;
    uint16_t version; /* 0: the header has not come yet */
    bool is_valkey, checks, ended;
    uint8_t item; /* that is being read, if `inside` */
    bool inside, has_name, is_wanted, lacks_template;
    bool only_validates; /* set by the user: values need not keep the bytes that cannot be wrong */
    bool has_opaque_strings;
    struct rdb_long_string long_string;
    struct rdb_form form;
    struct rdb_file_key key;        /* the next one */
    struct rdb_scratch name, value; /* a name, or what was in earlier pieces of an item */
    size_t kept;                    /* bytes in `value` */
    struct rdb_scratch second;
    struct rdb_templates templates;
    uint64_t sum;
    uint64_t skipped_modules; /* items with data that a module keeps outside of keys */
    char skipped_names[96];   /* of their types, each once, as far as there is room: "'a', 'b'" */
    int result;
    char why[RDB_FILE_WHY_MAX]; /* a sentence without its end, unless result is RDB_OK */
};

/* `checks`: the checksum, which costs a quarter of a nanosecond a byte. */
void rdb_file_init(struct rdb_file *file, const struct rdb_file_visitor *visitor, bool checks);
void rdb_file_free(struct rdb_file *file);
/* Goes on with these bytes and returns how many it has taken; those that are left have to come again in front
 * of the next. file->ended: the snapshot ends here, whatever follows. On an error file->result and ->why. */
size_t rdb_file_take(struct rdb_file *file, const void *bytes, size_t len);

/* ---- writing ---- */

struct rdb_file_writer {
    struct rdb_writer out; /* what is to be written next; failed: no memory */
    uint64_t sum;          /* of all that was handed out */
    uint64_t db;
};

/* What Redis 7.0 and Valkey read, and every later version. Fields with deadlines need Redis 7.4. */
#define RDB_FILE_VERSION           10
#define RDB_FILE_VERSION_DEADLINES 12
#define RDB_FILE_VERSION_STREAMS   14 /* Redis 8.8: idempotent producers and released entries */
#define RDB_FILE_VERSION_VALKEY    80 /* Valkey 9 has them in a form of its own */

void rdb_file_write_begin(struct rdb_file_writer *writer, uint16_t version, bool compress);
void rdb_file_write_note(struct rdb_file_writer *writer, struct slice name, struct slice value);
/* How much comes of a database: who reads it makes room at once. */
void rdb_file_write_sizes(struct rdb_file_writer *writer, uint64_t db, uint64_t keys, uint64_t expires);
/* What comes in front of a key: its database, if that is another one, and its deadline (or RDB_NO_DEADLINE).
 * Type, name and value follow: rdb_object_save(). */
void rdb_file_write_head(struct rdb_file_writer *writer, uint64_t db, int64_t deadline_ms);
void rdb_file_write_end(struct rdb_file_writer *writer);
/* What is in writer->out, to be written now; then comes rdb_writer_clear(&writer->out). At any time, but not
 * twice for the same bytes: they are counted into the checksum. */
struct slice rdb_file_hand_out(struct rdb_file_writer *writer);
static inline void rdb_file_writer_free(struct rdb_file_writer *writer)
{
    rdb_writer_free(&writer->out);
}

#endif
