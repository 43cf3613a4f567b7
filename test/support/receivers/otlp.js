// An OTLP receiver around OpenTelemetry's own decoder: node otlp.js PORT [KEY CERTIFICATE]
//
// Prints each request as a line of JSON, ids in hex. POST /mode with one of the words below changes its answers.
'use strict';
const fs = require('fs');
const collector = require('@opentelemetry/otlp-transformer/build/src/generated/root').opentelemetry.proto.collector;

const SERVICES = {
    metrics: [collector.metrics, 'ExportMetricsService', 'rejectedDataPoints'],
    traces: [collector.trace, 'ExportTraceService', 'rejectedSpans'],
    logs: [collector.logs, 'ExportLogsService', 'rejectedLogRecords'],
};
const MODES = {
    good: (response) => response.end(),
    busy: (response) => response.writeHead(503, {'retry-after': '1'}).end(),
    refusing: (response) => response.writeHead(401).end(),
    as_told: (response) => response.writeHead(Number(response.req.url.split('/')[1])).end(), // by the path
    partial: (response, [where, name, rejected]) => response.end(where.v1[name + 'Response'].encode(
        {partialSuccess: {[rejected]: 1, errorMessage: 'too old\n'}}).finish()),
    garbage: (response) => response.socket.end('\x00\xff nothing like HTTP\r\n\r\n'),
    endless: (response) => response.end(Buffer.alloc(1 << 20)),
};
let mode = 'good';

function serve(request, response) {
    const pieces = [];
    request.on('data', (piece) => pieces.push(piece)).on('end', () => {
        const body = Buffer.concat(pieces);
        if (request.url === '/mode') {
            mode = body.toString();
            return response.end();
        }
        const signal = request.url.split('/').pop();
        const type = SERVICES[signal][0].v1[SERVICES[signal][1] + 'Request'];
        const message = type.toObject(type.decode(body), {longs: String, bytes: String});
        const line = {signal, mode, url: request.url, headers: request.headers, at: Date.now() / 1000, message};
        console.log(JSON.stringify(line, (name, value) =>
            /(trace|span)Id$/i.test(name) ? Buffer.from(value, 'base64').toString('hex') : value));
        MODES[mode](response, SERVICES[signal]);
    });
}

const [port, key, cert] = process.argv.slice(2);
const server = key ? require('https').createServer({key: fs.readFileSync(key), cert: fs.readFileSync(cert)}, serve)
    : require('http').createServer(serve);
server.listen(Number(port), '127.0.0.1', () => console.log('{"ready": true}'));
