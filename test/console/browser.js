// What a person does with the console; run.py starts it. What the page shows and changes is judged by redis-cli.
// In every part: no error in the browser's console, and no request to anywhere else.
const assert = require('assert');
const crypto = require('crypto');
const fs = require('fs');
const net = require('net');
const { execFileSync } = require('child_process');
const { chromium } = require('playwright-core');
const axe = require('axe-core').source;

const given = JSON.parse(process.argv[2]);
const VIEWS = { // and something that each shows
    overview: /Findings[^]*Hit rate/, latency: /HGETALL|HSET|INFO/, slow: /slowlog-log-slower-than/, keys: /queue:mail[^]*app:session:/, browse: /app:session:\d/,
    search: /There are no indexes/, clients: /Output buffer|No clients are connected/, shards: /Keys maintained/, nodes: /No replicas are connected/, storage: /Write-ahead log/,
    config: /maxmemory-policy/, cli: /Tab completes/ };
// As they are typed and shown.
const HOSTILE = ['<img src=x onerror=window.broken=1>', '</script><script>window.broken=1</script>', 'javascript:window.broken=1', '"\'`${1}&amp;',
    '__proto__', 'a&key=b#/cli?%zz+', '\\xff\\xfe\\x00 no UTF-8', '\\xe2\\x80\\xaeright to left', 'line\\r\\n+OK\\r\\n', 'back\\\\slash\\\\x41',
    '\\x20blank\\x20', 'grüße 世界 🧵', '\\xed\\xa0\\x80\\xc0\\xaf', 'w'.repeat(150)];

const cli = (lines, port = given.port, ...more) => execFileSync('redis-cli', ['-p', port, ...more], { input: `${lines}\n` }).toString().trimEnd();
const db4 = (lines) => cli(lines, given.port, '-n', 4);
const quote = (name) => `"${name.replaceAll('"', '\\"')}"`;
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
const fingerprint = (path) => crypto.createHash('sha256')
    .update(new crypto.X509Certificate(fs.readFileSync(path)).publicKey.export({ type: 'spki', format: 'der' })).digest('base64');
let browser, page, trouble;

async function until(what, holds, seconds = 30) {
    for (const end = Date.now() + seconds * 1000; !await holds(); await sleep(40)) assert(Date.now() < end, `not in time: ${what}`);
}
const text = (selector = 'main') => page.locator(selector).first().innerText();
const shows = (pattern, selector) => until(`${pattern} is shown`, async () => pattern.test(await text(selector)));
const press = (name, within = page) => within.getByRole('button', { name, exact: true }).first().click();
const row = (has) => page.locator('tbody tr', { hasText: has }).first();

async function go(place) {
    await page.evaluate(() => document.querySelector('.cards')?.remove());
    if (page.url() === `${given.url}#/${place}`) await page.reload();
    else await page.goto(`${given.url}#/${place}`);
    await page.locator('main > .cards').waitFor();
}
const openKey = async (key, db = 0) => { await go(`browse?${new URLSearchParams({ db, key })}`); await page.locator('.about').waitFor(); };

// Fills the dialog and presses its verb; it closes, or says `refusal` and is cancelled.
async function answer(verb, values = {}, refusal) {
    const dialog = page.locator('dialog', { has: page.getByRole('button', { name: verb, exact: true }) });
    for (const [label, value] of Object.entries(values)) {
        const control = dialog.locator('.field', { has: page.locator(`span:text-is("${label}")`) }).locator('input, select, textarea');
        await (await control.evaluate((e) => e.tagName) === 'SELECT' ? control.selectOption(value) : control.fill(value));
    }
    await press(verb, dialog);
    if (refusal) {
        await shows(refusal, 'dialog .problem');
        await press('Cancel', dialog);
    }
    await dialog.waitFor({ state: 'detached' });
}

async function audit(name) {
    if (!await page.evaluate(() => 'axe' in window)) await page.evaluate(axe);
    const found = await page.evaluate(() => window.axe.run({ resultTypes: ['violations'], preload: false }).then((r) => r.violations
        .filter((v) => ['serious', 'critical'].includes(v.impact)).map((v) => `${v.id}: ${v.nodes[0].html} ${v.nodes[0].failureSummary}`)));
    assert.deepEqual(found, [], `axe, ${name}`);
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than the screen`);
    if (given.full) await page.screenshot({ path: `${name}.png` });
}

async function visit(view) {
    await go(view);
    await shows(VIEWS[view]);
    await until(`${view} is filled`, () => page.evaluate(() => [...document.querySelectorAll('.body, .part, .legend')].every((e) => e.firstChild || e.closest('[hidden]'))
        && [...document.querySelectorAll('.plot')].every((e) => e.querySelector('canvas'))));
    assert.deepEqual(await page.locator('.refused').allInnerTexts(), [], view);
}

async function type(line, reply) {
    await page.getByLabel('Command', { exact: true }).fill(line);
    await page.keyboard.press('Enter');
    if (reply) await shows(reply, '.log pre:last-child');
    await until('the line is done', async () => !reply || /SUBSCRIBE/.test(line) || page.getByRole('button', { name: 'Stop' }).isHidden());
}

async function signIn(user, password) {
    await page.getByLabel('User').fill(user);
    await page.getByLabel('Password', { exact: true }).fill(password);
    await press('Sign in');
}

const PARTS = {
    async views() {
        for (const view of Object.keys(VIEWS)) {
            await visit(view);
            if (given.full || ['overview', 'browse'].includes(view)) await audit(`${given.other ? 'cluster' : 'light'}-${view}`);
        }
        await visit('latency');
        await until('the heat map has cells', () => page.evaluate(() => {
            const canvas = document.querySelector('.plot canvas'), { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
            return data.some((red, i) => i % 4 === 0 && red === 0x2a && data[i + 1] === 0x14 && data[i + 2] === 0x66); // --heat5
        }));
    },

    async documents() {
        const open = (name) => page.locator('.tree summary', { hasText: name }).first().click();
        const small = `{"2":18446744073709551615,"1":{"${HOSTILE[0]}":["${HOSTILE[1]}"]}}`;
        const large = JSON.stringify({ 'ro"ws': Array.from({ length: 30000 }, (_, i) => `row ${i}`), long: 'x'.repeat(300000) });
        db4(`JSON.SET small $ '${small}'\nJSON.SET large $ '${large}'\nBF.INSERT filter CAPACITY 5000 ITEMS a b`);
        await openKey('small', 4);
        await shows(/"2": 18446744073709551615\s+"1": \{\} 1 member/, '.tree');
        await open('"1"');
        await open(HOSTILE[0]);
        await until('markup is text', async () => (await text('.tree')).includes(HOSTILE[1]));
        assert.equal(await page.locator('.tree img, .tree script').count(), 0);
        await audit('document');
        await openKey('large', 4);
        await shows(/"long": a string of 293 KiB/, '.tree');
        await open('30,000 elements');
        await press('Show more', page.locator('.tree'));
        await shows(/99: "row 99"\s+Show more/, '.tree');
        await openKey('filter', 4);
        await shows(/2 items[^]*Capacity\s+5,000/);
        db4('DEL small large filter');
    },

    async indexes() {
        const cells = (name) => row(name).locator('td').allInnerTexts();
        const state = (name, pattern) => until(`${name} is ${pattern}`, async () => pattern.test((await cells(name))[6]));
        cli(`FT.CREATE items PREFIX 2 item: "x[1]" SCHEMA name TEXT price NUMERIC SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2
            FT.CREATE people ON JSON SCHEMA $.name AS name TAG\nHSET item:1 name "Green tea" price 4\nHSET "x[1]2" price 30\nHSET item:3 price much`);
        await go('search');
        await state('items', /^ready/);
        assert.match((await cells('items')).join('|'), /^items\nHASH\n?\|item:\nx\[1\]\n?\|name TEXT\nprice NUMERIC\nv VECTOR\n?\|2\|1\|[1-9][\d.]* (B|KiB)\|/);
        assert.match((await cells('people')).join('|'), /^people\nJSON\n?\|all keys\n?\|name TAG\n?\|0\|0\|/);
        await audit('search');
        await press('Schema', row('items'));
        await shows(/price\s+price\s+NUMERIC\s+SORTABLE[^]*VECTOR\s+2 × FLOAT32, L2, FLAT/, 'dialog');
        await press('Close');
        await row('items').getByRole('link', { name: 'x[1]' }).click();
        await shows(/^x\[1\]2\s+hash$/, '.names');

        assert.match(cli('CONFIG SET maxmemory 1\nFT.SEARCH items tea'), /OOM/); // the first query of a text builds the index anew
        await go('search');
        await state('items', /^out of memory\s+\d.* built/);
        await page.route('**/api/run', async (route) => { // the same reply, as of a node that has room
            const response = await route.fetch();
            await route.fulfill({ response, body: (await response.text()).replace('+OOM failure', '+OK') });
        });
        await go('search');
        await state('items', /^building\s+\d.* built/);
        await page.unrouteAll({ behavior: 'wait' });
        cli('CONFIG SET maxmemory 0');

        await row('items').getByRole('link', { name: 'Query' }).click();
        await shows(/^FT.SEARCH index query/, '.hint');
        await page.keyboard.press('Enter');
        await shows(/total_results => \(integer\) 2/, '.log');
        await type('FT.SEARCH items "*=>[KNN 1 @v $q]" PARAMS 2 q "\\x00\\x00\\x80\\x3f\\x00\\x00\\x00\\x00" DIALECT 2', /total_results => \(integer\) 0/);
        await type('FT.AGGREGATE items * GROUPBY 0 REDUCE SUM 1 @price AS sum', /"sum" => "34"/);
        await type('help @search', /FT.CREATE/);
        await type('FT.DROPINDEX people DD');
        await answer('Run');
        await shows(/^OK$/, '.log pre:last-child');
        assert.equal(cli('FT._LIST'), 'items');

        cli(HOSTILE.map(quote).map((name) => `FT.CREATE ${name} PREFIX 1 ${name} SCHEMA ${name} TAG`).join('\n'));
        await go('search');
        await until('all are described', async () => await page.locator('.badge.good', { hasText: 'ready' }).count() === HOSTILE.length + 1);
        assert.deepEqual((await page.locator('td .bytes').allTextContents()).sort(),
            [...HOSTILE, ...HOSTILE, ...HOSTILE, 'items', 'item:', 'x[1]', 'name', 'price', 'v'].sort());
        await press('Schema', row(HOSTILE[0]));
        assert.deepEqual(await page.locator('dialog .bytes').allTextContents(), Array(4).fill(HOSTILE[0]));
        assert.equal(await page.evaluate(() => window.broken ?? document.querySelector(':is(main, dialog) :is(img, script)')), null);
        await press('Close');
        for (const name of [HOSTILE[3], HOSTILE[8]]) {
            await go('search');
            await page.getByRole('searchbox').fill(name);
            await until('one is left', async () => await page.locator('tbody tr').count() === 1);
            await page.getByRole('link', { name: 'Query' }).click();
            await page.getByLabel('Command', { exact: true }).press('Enter');
            await shows(/total_results => \(integer\) 0/, '.log');
        }

        cli('ACL SETUSER shop on >pw ~item:* ~x* +@all\nACL SETUSER plain on >pw ~* +@all -@search');
        await go('search');
        await press('Switch user');
        await signIn('shop', 'pw');
        await state('items', /^ready/);
        await state('__proto__', /^Not allowed: The user may not read all keys that begin with '__proto__'/);
        await press('Sign out');
        await signIn('plain', 'pw');
        await shows(/^Not allowed: User plain has no permissions to run the 'ft._list' command/, '.refused');
    },

    // A plot with known data, in place of the view's.
    async charts() {
        await visit('slow');
        const seen = await page.evaluate(async () => {
            const { Plot, color, drawSeries } = await import('./plot.js');
            const leaving = new AbortController(), times = [0, 1, 2, 3, 4, 5, 6].map((i) => 1e12 + i * 10000);
            const values = [5, 5, null, 8, null, 2, 2];
            const [plot, other] = [490, 290].map((width) => {
                const place = document.body.appendChild(document.createElement('div'));
                place.className = 'plot';
                place.style.width = `${width}px`;
                const made = new Plot(place, 134, leaving.signal, () => {});
                made.update({ times, top: 10, steps: [5], space: 32, label: String, markers: (i) => [{ value: values[i], look: 'series0' }],
                    paint: (context) => drawSeries(context, made, times, values, color('series0'), { filled: false }) });
                return Object.assign(made, { place, canvas: place.firstChild });
            });
            const pixel = (seconds, value) => plot.canvas.getContext('2d').getImageData(plot.x(1e12 + seconds * 1000), plot.y(value), 1, 1).data;
            const inked = (seconds, value) => pixel(seconds, value)[3] > 0;
            const point = (type, x, y) => {
                const { left, top } = plot.canvas.getBoundingClientRect();
                plot.canvas.dispatchEvent(new PointerEvent(type, { clientX: left + x, clientY: top + y }));
                return [plot.index, plot.value && Math.round(plot.value), other.index, other.value, plot.place.querySelectorAll('.cursor i').length];
            };
            const result = { line: inked(55, 2), gap: inked(20, 6.5) || inked(40, 2), dot: inked(30, 8),
                hover: point('pointermove', plot.x(times[3]) - 20, plot.y(7)), inGap: point('pointermove', plot.x(times[4]), plot.y(1)), left: point('pointerleave', 0, 0) };
            const root = document.documentElement.dataset, theme = root.theme;
            result.red = ['dark', 'light', theme].map((name) => {
                root.theme = name;
                dispatchEvent(new Event('theme'));
                return pixel(20, 0)[0]; // of the grid
            }).slice(0, 2);
            plot.place.style.width = '600px';
            await new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)));
            result.resized = [plot.canvas.width, inked(30, 8)];
            leaving.abort();
            for (const { place } of [plot, other]) place.remove();
            return result;
        });
        assert.deepEqual(seen, { line: true, gap: false, dot: true, hover: [3, 7, 3, null, 1], inGap: [4, 1, 4, null, 0],
            left: [null, null, null, null, 0], red: [0x22, 0xec], resized: [600, true] });
        await visit('latency');
        await page.locator('.plot canvas').first().hover();
        await shows(/took .* to /, '.legend');
    },

    async phone() {
        await page.setViewportSize({ width: 360, height: 740 });
        await page.emulateMedia({ colorScheme: 'dark' });
        for (const view of Object.keys(VIEWS)) {
            await visit(view);
            await audit(`phone-${view}`);
        }
        await press('Menu');
        await page.getByRole('link', { name: 'Shards' }).click();
        await shows(VIEWS.shards);
        assert(await page.locator('nav').isHidden(), 'the menu closes');
        await openKey('cart:42');
        await audit('phone-key');
        await press('Edit');
        await audit('phone-dialog');
    },

    async hostile() {
        cli(`SELECT 3\n${HOSTILE.map((name) => `HSET ${quote(name)} ${quote(name)} ${quote(name)}`).join('\n')}\nSET "" nameless`);
        await go('browse?db=3');
        await shows(/15 keys in total/);
        assert.deepEqual((await page.locator('.names .bytes').allTextContents()).sort(), [...HOSTILE].sort());
        for (const name of given.full ? HOSTILE : HOSTILE.slice(5, 9)) {
            await page.locator('.names button').nth((await page.locator('.names button > :first-child').allTextContents()).indexOf(name)).click();
            await page.reload(); // the address names it, too
            await page.locator('.detail td').first().waitFor();
            assert.deepEqual(await page.locator('.detail .bytes').allTextContents(), [name, name, name]);
            await press('Edit');
            await answer('Save', { Field: `${name}2` });
            assert.equal(cli(`HKEYS ${quote(name)}\nHGET ${quote(name)} ${quote(`${name}2`)}`, given.port, '-n', 3, '--no-raw'),
                `1) ${cli(`ECHO ${quote(`${name}2`)}\nECHO ${quote(name)}`, given.port, '--no-raw')}`);
        }
        cli(`CONFIG SET slowlog-log-slower-than 0\nCLIENT SETNAME <b>x</b>\nSET ${quote(HOSTILE[0])} ${'x'.repeat(900000)}\nCONFIG SET slowlog-log-slower-than 10000`);
        for (const view of ['slow', 'keys']) {
            await go(view);
            await shows(/<img src=x onerror/);
        }
        assert.equal(await page.evaluate(() => window.broken ?? document.querySelector('main img, main script')), null);
        cli(`DEL ${quote(HOSTILE[0])}`);
    },

    async rights() {
        cli('ACL SETUSER reader on >sécret ~cart:* +@read +select\nACL SETUSER lost on >pw ~* +@all -select\nCONFIG SET requirepass root');
        const root = (lines) => cli(lines, given.port, '-a', 'root', '--no-auth-warning');
        try {
            await page.goto(given.url);
            await signIn('reader', 'wrong');
            await shows(/Wrong user or password/);
            await audit('login');
            await signIn('reader', 'sécret');
            await shows(/Not allowed: User reader/);
            assert.equal(await page.locator('canvas, .tiles').count(), 0);
            await openKey('cart:42');
            await shows(/owner\s+Ada/);
            await press('Delete');
            await answer('Delete', {}, /Not allowed/);
            assert.equal(root('EXISTS cart:42'), '1');
            await go('browse?key=app:session:1');
            await shows(/Not allowed/, '.detail');
            assert.equal(await page.evaluate(() => JSON.stringify([sessionStorage, localStorage, document.cookie])), '[{},{},""]');
            root('ACL SETUSER reader off');
            await page.goto(`${given.url}#/browse`);
            await shows(/no longer accepts/);

            await page.getByLabel(/Keep the password/).check();
            await signIn('lost', 'pw'); // who may not SELECT must not write into database 0 instead
            await page.locator('main > .cards').waitFor();
            await page.reload();
            await go('browse?db=5');
            await press('New key');
            await answer('Next', { Name: 'astray' });
            await answer('Create', { Value: 'x' }, /Not allowed/);
            assert.equal(root('EXISTS astray'), '0');
            await press('Sign out');
            await page.reload();
            await shows(/Sign in/);
        } finally {
            root('CONFIG SET requirepass ""');
        }
    },

    async types() {
        const cases = { // the form for a new one, for one more, an edit of the first; how to read it; what is left when the second is removed
            hash: [{ Field: 'a', Value: 'one' }, { Field: 'b', Value: 'two' }, { Value: 'uno' }, 'HGETALL @', 'a\nuno'],
            list: [{ Element: 'one' }, { Element: 'two' }, { Element: 'uno' }, 'LRANGE @ 0 -1', 'uno'],
            set: [{ Member: 'one' }, { Member: 'two' }, { Member: 'uno' }, 'SMEMBERS @', 'uno'],
            zset: [{ Score: '1', Member: 'one' }, { Score: '2', Member: 'two' }, { Score: '1.5', Member: 'uno' }, 'ZRANGE @ 0 -1 WITHSCORES', 'uno\n1.5'],
            stream: [{ Field: 'a', Value: 'one' }, { Field: 'b', Value: 'two' }, null, 'XRANGE @ - +', '\na\none'] };
        const create = async (Name, Type, values, refusal) => { await press('New key'); await answer('Next', { Name, Type }); await answer('Create', values, refusal); };
        await go('browse?db=2');
        for (const [name, [first, second, edit, read, left]] of Object.entries(cases)) {
            await create(name, name, first);
            await shows(/one/, '.detail');
            await page.getByRole('button', { name: /^Add/ }).click();
            await answer('Add', second);
            if (edit) await press('Edit', row('one')).then(() => answer('Save', edit));
            await press('Remove', row('two'));
            await answer('Remove');
            await until(`${name} is ${left}`, () => cli(read.replace('@', name), given.other, '-n', 2).replace(/^\d+-\d+/, '') === left);
        }
        await shows(/5 keys in total/);
        await audit('stream');
        const db2 = (lines) => cli(lines, given.port, '-n', 2);
        await create('hash', 'string', { Value: 'x' }, /key with this name already exists/);
        await create('text', 'string', { Value: 'grüße\n\\n' });
        assert.equal(db2('GET text'), 'grüße\n\\n');
        await press('Expire');
        await answer('Set', { 'Seconds from now': '500' });
        await press('Edit value');
        await page.getByLabel(/^Escape sequences/).check();
        await answer('Save', { Value: '\\xff\\x00' });
        assert.match(db2('BITCOUNT text\nSTRLEN text\nTTL text'), /^8\n2\n(4\d\d|500)$/);
        db2('SET text other KEEPTTL');
        await press('Edit value');
        await answer('Save', { Value: 'late' }, /changed since it was loaded/);
        await press('Expire');
        await answer('Set', { 'Seconds from now': '' });
        await press('Rename');
        await answer('Rename', { Name: 'hash' }, /key with this name already exists/);
        await press('Rename');
        await answer('Rename', { Name: 'words' });
        assert.equal(db2('GET words\nTTL words'), 'other\n-1');
        await shows(/words/, '.detail h2');
        await press('Delete');
        await answer('Delete');
        assert.equal(db2('EXISTS words'), '0');

        await openKey('list', 2); // a queue that has moved on
        db2('LPUSH list first');
        await press('Remove', row('uno'));
        await answer('Remove', {}, /changed since it was loaded/);
        await press('Reload');
        await shows(/first/, '.detail');
        db2('HEXPIRE hash 500 FIELDS 1 a');
        await openKey('hash', 2);
        await press('Edit');
        await answer('Save', { Value: 'eins' });
        assert(db2('HTTL hash FIELDS 1 a') > 0, 'a field keeps its deadline');
        await openKey('zset', 2);
        await press('Edit');
        await answer('Save', { Score: 'x', Member: 'other' }, /not a number/);
        assert.equal(db2('ZCARD zset'), '1');
        await openKey('queue:mail');
        await press('Next');
        await shows(/^Index[^]*\n50\s+letter 50\b/m, '.detail');
        await press('Previous');
        await shows(/letter 0\b/, '.detail');
        await openKey('app:session:7');
        await shows(/\n {2}"seen": 9007199254740993\n/, '.detail');
        await openKey('blob:logo');
        await shows(/too large to edit/);
    },

    async actions() {
        await visit('overview');
        const [file] = await Promise.all([page.waitForEvent('download'), press('Download report')]);
        assert.match(fs.readFileSync(await file.path(), 'utf8'), /^# weft .*DOCTOR REPORT[^]*# Findings/);
        await press('Switch between the light and dark theme');
        await audit('dark-overview');
        await press('24 h');
        await press('2 min');
        await press('Pause');
        await sleep(2500);
        const stood = await text('.legend');
        await sleep(2500);
        assert.equal(await text('.legend'), stood, 'paused');
        await press('Resume');
        await until('it goes on', async () => await text('.legend') !== stood);

        await visit('keys');
        await shows(/Key[^\n]*\n+cart:42/);
        await press('CPU');
        await page.getByRole('link', { name: 'app:session:', exact: true }).click();
        await shows(/app:session:\d/, '.names');
        const listed = await page.locator('.names li').count();
        await press('More');
        await until('more keys', async () => await page.locator('.names li').count() > listed);
        await page.getByRole('searchbox').fill('');
        await page.getByLabel('Type').selectOption('zset');
        await shows(/^board:week\s+zset$/, '.names');

        cli('DEBUG SLEEP 0.05');
        await visit('slow');
        await shows(/DEBUG SLEEP 0.05\s+\d[\d.]* ms running/);
        await audit('dark-slow');
        await press('Clear');
        await answer('Clear');
        assert.doesNotMatch(cli('SLOWLOG GET'), /SLEEP/);
        await press('Large reply');
        await shows(/commandlog-reply-larger-than/);

        const victim = net.connect(given.port, '127.0.0.1').on('error', () => {}).resume();
        victim.write('CLIENT SETNAME victim\r\n');
        await visit('clients');
        await press('Idle');
        await page.getByRole('searchbox').fill('name=victim');
        await page.keyboard.press('Enter');
        await page.getByRole('group', { name: 'Clients found' }).getByRole('button').click();
        await answer('Disconnect');
        await until('the client is gone', () => victim.destroyed);

        await visit('shards');
        await press('Change shard count');
        await answer('Change', { Shards: '3' });
        await shows(/shard 2/);
        await visit('storage');
        await shows(/shipping/);
        const images = () => cli('INFO persistence').match(/rdb_saves:(\d+)/)[1], before = images();
        await press('Take snapshot');
        await until('an image', () => images() !== before);

        await go('config?find=maxmemory');
        await press('Change maxmemory');
        await answer('Set', { Value: 'much' }, /argument must be a memory value/);
        await press('Change maxmemory-policy');
        await answer('Set', { Value: 'allkeys-lfu' });
        await press('Non-default');
        await shows(/allkeys-lfu/);
        await press('Write config file');
        await answer('Write');
        assert.match(fs.readFileSync(given.config, 'utf8'), /maxmemory-policy allkeys-lfu/);
        cli('CONFIG SET masterauth hush');
        await go('config?find=masterauth');
        await shows(/set, not shown/);
        assert.doesNotMatch(await page.content(), /hush/);

        cli('CONFIG SET maxmemory-policy noeviction maxmemory 1'); // a finding, and where it leads
        await go('overview');
        await shows(/Memory limit/, 'main');
        await shows(/finding/, '.health');
        await audit('dark-finding');
        await page.locator('.findings li', { hasText: 'Memory limit' }).getByRole('link').click();
        await shows(/Memory by prefix/);
        cli('CONFIG SET maxmemory 0');
    },

    async commands() {
        await visit('cli');
        for (const line of ['SET "a b" \'c"\\x\'', 'GET "a b"', 'GET none', 'HGETALL cart:42', 'ZRANGE board:week 0 10 WITHSCORES', 'ECHO "\\xff\\n"', 'LRANGE none 0 1',
            'EVAL "return 2^62" 0', 'INCR cart:42']) {
            await type(line, /^(?!db 0)/);
            assert.equal(await text('.log pre:last-child'), cli(line, given.port, '-3', '--no-raw'), line);
        }
        for (const [line, reply] of [['SELECT 7', /OK/], ['MULTI', /OK/], ['INCR n', /QUEUED/], ['INCR n', /QUEUED/], ['EXEC', /2\) \(integer\) 2/],
            ['help set', /SET key value \[NX\|XX\]/], ['help @list', /LPUSH/], ['GET "open', /quote/], ['AUTH hush', /Not available in the console/]]) await type(line, reply);
        assert.equal(cli('SELECT 7\nGET n'), 'OK\n2');
        assert.doesNotMatch(await text(), /hush/);
        await type('FLUSHDB');
        await press('Cancel');
        assert.equal(cli('SELECT 7\nDBSIZE'), 'OK\n1');
        await type('FLUSHDB');
        await answer('Run');
        await shows(/^OK$/, '.log pre:last-child');
        assert.equal(cli('SELECT 7\nDBSIZE'), 'OK\n0');
        await type('SUBSCRIBE news', /subscribe/);
        cli('PUBLISH news hello');
        await shows(/"hello"/, '.log');
        await page.keyboard.press('Escape');
        await until('it has unsubscribed', () => cli('PUBLISH news again') === '0');
        await page.keyboard.press('ArrowUp');
        assert.equal(await page.getByLabel('Command', { exact: true }).inputValue(), 'SUBSCRIBE news');
        await page.getByLabel('Command', { exact: true }).fill('hgeta');
        await page.keyboard.press('Tab');
        await shows(/HGETALL key/, '.hint');
        await audit('light-replies');
    },

    async keyboard() {
        const tabTo = async (name) => {
            for (let i = 0; !name.test(await page.evaluate(() => (document.activeElement.matches('a, button') ? document.activeElement.innerText : ''))); i++) {
                assert(i < 40, `Tab does not reach ${name}`);
                await page.keyboard.press('Tab');
            }
            await page.keyboard.press('Enter');
        };
        cli('SET typed:1 x');
        await visit('overview');
        await tabTo(/^Browse keys$/);
        await shows(VIEWS.browse);
        await page.keyboard.type('/typed:\n');
        await shows(/1 key in total/);
        await tabTo(/^typed:1/);
        await page.locator('.about').waitFor();
        await tabTo(/^Delete$/);
        await page.keyboard.press('Tab');
        await page.keyboard.press('Enter');
        await until('it is deleted', () => cli('EXISTS typed:1') === '0');
        await visit('clients');
        await page.locator('tbody button').first().focus();
        await sleep(2500);
        assert.equal(await page.evaluate(() => document.activeElement.innerText), 'Disconnect', 'a refresh keeps the focus');
    },

    async silence() {
        await visit('overview');
        await page.context().setOffline(true);
        await shows(/is not responding/, '.banner');
        await shows(/Hit rate/);
        await page.context().setOffline(false);
        await shows(/^$/, '.banner');
        trouble = trouble.filter((line) => !/ERR_INTERNET_DISCONNECTED/.test(line));
    },

    async damage() { // edits that must not lose anything
        const add = () => page.getByRole('button', { name: /^Add/ }).click();
        db4('HSET h a one b two\nHEXPIRE h 500 FIELDS 1 a\nRPUSH q one two');
        await openKey('h', 4);
        await press('Edit', row('one')).then(() => answer('Save', { Value: 'uno' }));
        await press('Edit', row('uno')).then(() => answer('Save', { Field: 'b' }, /field already exists/));
        await add().then(() => answer('Add', { Field: 'b', Value: 'other' }, /field already exists/));
        await press('Edit', row('uno')).then(() => answer('Save', { Field: 'c' }));
        assert.match(db4('HMGET h b c\nHTTL h FIELDS 2 a c'), /^two\nuno\n-2\n(4\d\d|500)$/, 'a field keeps its deadline');
        db4('DEL h');
        await add().then(() => answer('Add', { Field: 'd', Value: 'late' }, /changed since it was loaded/));
        await press('Expire').then(() => answer('Set', { 'Seconds from now': '5' }, /no longer exists/));
        assert.equal(db4('EXISTS h'), '0');

        await openKey('q', 4); // the queue moves at the last moment
        await page.route('**/api/run', (route) => route.continue(void (route.request().postData().includes('LSET') && db4('LPUSH q new'))));
        await press('Remove', row('two')).then(() => answer('Remove', {}, /changed since it was loaded/));
        await page.unroute('**/api/run');
        assert.equal(db4('LRANGE q 0 -1'), 'new\none\ntwo');

        db4('ACL SETUSER default -eval'); // look and write are two requests then
        await press('Remove', row('two')).then(() => answer('Remove', {}, /changed since it was loaded/));
        await press('Reload').then(() => shows(/new/, '.detail'));
        await press('Remove', row('two')).then(() => answer('Remove'));
        db4('ACL SETUSER default +eval -lrem'); // half of a removal would leave its mark in the list
        await press('Remove', row('one')).then(() => answer('Remove', {}, /Not allowed/));
        assert.equal(db4('ACL SETUSER default +@all\nLRANGE q 0 -1'), 'OK\nnew\none');

        await visit('cli');
        await page.context().grantPermissions(['clipboard-write']);
        await page.evaluate(() => navigator.clipboard.writeText('DEL a\nGET b'));
        await page.keyboard.press('Control+V');
        await shows(/several lines/, '.log');
        assert.equal(await page.getByLabel('Command', { exact: true }).inputValue(), '');
        for (const line of ['"AUTH" hush', 'acl setuser "no one" >hush', 'CONFIG "SET" masterauth hush nothing']) await type(line, /Not available in the console|error/);
        await page.keyboard.press('ArrowUp');
        assert.doesNotMatch(await text() + await page.getByLabel('Command', { exact: true }).inputValue(), /hush/);
    },

    async extremes() {
        db4(`ZADD z 1e100 one 2 two\nXADD "x[1]" * text ${'x'.repeat(300)}END`);
        await openKey('z', 4);
        await press('Edit', row('one')).then(() => answer('Save', { Member: 'two' }, /member already exists/));
        await press('Edit', row('one')).then(() => answer('Save', { Member: 'uno' }));
        assert.equal(db4('ZRANGE z 0 -1 WITHSCORES'), 'two\n2\nuno\n1e+100');

        await go('browse?db=4&match=x[1]');
        await page.locator('.names button').click();
        await press('View');
        await shows(/xEND/, 'dialog');
        await press('Close');
        execFileSync('redis-cli', ['-p', given.port, '-n', 4, '-x', 'HSET', 'h', 'large'], { input: Buffer.alloc(5 << 20, 0xff) });
        await openKey('h', 4);
        await press('View');
        await shows(/Showing the first 256 KiB of 5 MiB/, 'dialog .note:last-child');
        await press('Close');
        await press('Remove').then(() => answer('Remove'));
        assert.equal(db4('EXISTS h\nFLUSHDB'), '0\nOK');
    },

    async away() { // what is opened while the server is away comes by itself when it is back
        await openKey('cart:42');
        await page.route('**/api/run', (route) => (route.request().postData().includes('UNLINK') ? route.fulfill({ status: 504, body: '<html>' }) : route.continue()));
        await press('Delete').then(() => answer('Delete', {}, /may still have been applied/));
        await page.unroute('**/api/run');
        for (const view of given.full ? ['config', 'nodes', 'browse'] : ['config', 'browse']) {
            await page.context().setOffline(true);
            await page.evaluate((hash) => { location.hash = hash; }, `#/${view}`);
            await shows(/is not responding/);
            await page.context().setOffline(false);
            await shows(VIEWS[view]);
        }
        trouble = trouble.filter((line) => !/ERR_INTERNET_DISCONNECTED|status of 504/.test(line));
        assert.deepEqual(await page.evaluate(async () => { // replies may be cut anywhere
            const { Parser, plain } = await import('./resp.js'), parser = new Parser();
            return [...'*3\r\n$4\r\n\r\n\r\n\r\n*0\r\n*2\r\n_\r\n|1\r\n+a\r\n+b\r\n:7\r\n=5\r\ntxt:x\r\n$0\r\n\r\n'].flatMap((byte) => parser.feed(byte)).map(plain);
        }), [['\r\n\r\n', [], [null, 7]], 'x', '']);
        if (!given.full) return;
        process.kill(given.pid, 'SIGSTOP');
        await until('a server that hangs is told of', async () => /is not responding/.test(await text('.banner')), 15).finally(() => process.kill(given.pid, 'SIGCONT'));
        await shows(/^$/, '.banner');
    },

    async cluster() {
        await visit('nodes');
        await shows(/2 of 2[^]*no difference found/);
        const version = cli('INFO server').match(/weft_version:(\S+)/)[1];
        await shows(new RegExp(`version ${version}[^]*serving\\s+${version}[^]*serving\\s+${version}`));
        await press('Add a node');
        await answer('Meet', { Host: '127.0.0.1', 'Cluster port': String(given.link) });
        process.kill(given.third, 'SIGKILL');
        await shows(/1 of 2[^]*unreachable/);
        await audit('cluster-broken');
        await press('Forget node 3');
        await answer('Forget');
        await shows(/1 of 1/);
        await until('node 2 has forgotten it, too', () => !/peer3/.test(cli('INFO cluster', given.other)));
    },

    async placement() { // nodes 1 and 3 are in zone a, and all have cluster-enabled
        const column = (n) => page.locator(`[aria-label=Partitions] td:nth-child(${n})`).allInnerTexts();
        await go('browse');
        await until('the keys of all nodes are listed', async () => {
            await page.evaluate(() => document.querySelector('.pager button')?.click());
            await sleep(1600);
            return /40 keys in total/.test(await text());
        }, 120);
        for (const i of [1, 2, 3, 4]) await openKey(`key${i}`).then(() => shows(new RegExp(`value${i}`)));
        await visit('nodes');
        await shows(/4 of 4\s+reachable, in 2 zones[^]*Keys in the cluster\s+40\s[^]*256 of 256\s+with all their copies/);
        assert.deepEqual([await column(1), await column(2)], [['a', 'a', 'b', 'b'], ['1', '3', '2', '4']]);
        const served = (await column(5)).map(Number);
        assert.equal(served[0], Number(/partitions_served:(\d+)/.exec(cli('INFO cluster'))[1]));
        assert.deepEqual([served[0] + served[1], served[2] + served[3]], [256, 256]);
        assert.equal(await page.getByRole('link', { name: 'Console of node 2' }).getAttribute('href'), `http://127.0.0.1:${given.second}/#/nodes`);
        process.kill(given.third, 'SIGKILL');
        await shows(new RegExp(`3 of 4[^]*${served[1]} with too few copies`));
        cli('CLUSTER DRAIN', given.fourth); // a holder is missing, so some moves cannot end
        await shows(/draining[^]*\d+ to hand over/);
        await shows(/^Node 3 is dead/, '.trouble');
        await audit('cluster-placement');
        await go('overview');
        await shows(/^Dead member[^]*Node 3 is dead/, '.findings li');
    },

    async standaloneOverview() {
        await visit('overview');
        assert.doesNotMatch(await text(), /Partitions|Forwarded/);
    },

    async clusterOverview() { // node 2 has a zone with markup, and node 1 a hot replica of its key
        const field = (name) => new RegExp(`cluster_${name}:(\\d+)`).exec(cli('INFO cluster'))[1];
        await visit('overview');
        await shows(/Nodes\s+2 of 2\s+reachable, in 2 zones[^]*Copies\s+1\s[^]*256 of 256[^]*Home\s+node [12]\s+of 2 voters/);
        await shows(/Forwarded\s+[1-9][^]*Hot replicas\s+1\s+[1-9][\d.]* (B|KiB), [1-9][\d.]*( k)? hits/);
        await shows(/Maximum lag\s+lag\s*\d[^]*Forwards per second\s+sent\s*\d[^]*Hot replica hits per second\s+hits\s*[1-9]/);
        await shows(/Serves/, '[aria-label=Partitions]');
        const column = (n) => page.locator(`[aria-label=Partitions] td:nth-child(${n})`).allInnerTexts();
        assert.deepEqual(await column(1), [given.zone, 'a']);
        assert.equal((await column(6))[1], field('partitions_served'));
        assert.equal(await page.locator('main img').count(), 0);
        await audit('cluster-overview');
        process.kill(given.second, 'SIGKILL');
        await shows(new RegExp(`Nodes\\s+1 of 2[^]*${field('partitions_served')} of 256[^]*Home\\s+missing[^]*by this node, [1-9]`));
        assert.equal(await page.locator('[aria-label=Partitions]').count(), 1);
    },

    async sites() { // nodes 1 and 2 are in eu, and node 3 in a site with markup
        await visit('nodes');
        await shows(/eu\s+1(, home)?\s+2(, home)?\s+Its loss costs\s+the majority for home keys/, '.sites > .site');
        await shows(/round trip \d.*, lag \d[^]*\d.*B sent, \d.*B received[^]*no data known here/, '.sites .far');
        assert.equal(await page.locator('.far .site b').innerText(), given.site);
        assert.equal(await page.locator('main img').count(), 0);
        await audit('cluster-sites');
        process.kill(given.third, 'SIGKILL');
        await shows(/cut off[^]*3, (unreachable|dead)/, '.sites .far');
        cli('SET lonely 1');
        await shows(/this node's last \d.* of writes, 256 partitions/, '.sites > .site');
        await audit('cluster-site-lost');
    },

    async encrypted() {
        const { protocol, subjectName } = await (await page.goto(given.url)).securityDetails();
        assert.deepEqual([protocol, subjectName], ['TLS 1.3', 'server']);
    },

    async speed() { // each with an empty cache; the median of five
        const times = [];
        for (let i = 0; i < 5; i++) {
            const fresh = await browser.newPage();
            await sleep(2500); // a new window starts processes, which is not the page's time
            await fresh.goto(given.url, { waitUntil: 'commit' });
            times.push(await fresh.waitForFunction(() => document.querySelector('.tiles') && document.querySelectorAll('canvas').length === 6
                && Math.round(performance.now())).then((time) => time.jsonValue()));
            await fresh.close();
        }
        console.log(`    first view, with its charts: ${times.sort((a, b) => a - b).join(', ')} ms`);
        assert(times[2] <= 1000, 'within a second');
    },

    async large() {
        for (const [view, shown] of Object.entries({ ...VIEWS, keys: /many:/, browse: /many:\d/, clients: /Showing the first 100 of/ })) {
            const began = Date.now();
            await go(view);
            await shows(shown);
            const elements = await page.locator('*').count();
            console.log(`    ${view}: ${Date.now() - began} ms, ${elements} elements`);
            assert(elements < 4000, 'the page does not grow with the data');
        }
        await go(`browse?match=many:${given.keys - 1}`);
        await shows(new RegExp(`^many:${given.keys - 1}\\b`), '.names');
        await go('browse?match=*nowhere*');
        await shows(/No matches so far|No matching keys/);
        await go('clients?find=name=checkout');
        await page.getByRole('group', { name: 'Clients found' }).getByText('checkout').waitFor();
    },

    async growth() { // two tours of all views, twenty beats each, then the overview; unless `real`, a beat follows each answer
        await page.addInitScript((real) => {
            const wait = setTimeout;
            window.beats = 0;
            window.setTimeout = (f, ms, ...rest) => {
                if (f.name !== 'beat') return wait(f, ms, ...rest);
                window.beats++;
                return window.hold ? window.hold(f) : wait(f, real ? ms : 0);
            };
        }, given.real);
        const browserOf = await page.context().newCDPSession(page), views = Object.keys(VIEWS), tour = views.length * 20;
        const stay = async (view, beats) => {
            await page.evaluate((hash) => { location.hash = hash; }, `#/${view}`);
            await page.evaluate((n) => new Promise((done) => {
                const last = window.beats + n, timer = setInterval(() => window.beats >= last && done(clearInterval(timer)), 50);
            }), beats);
        };
        const began = Date.now();
        const measure = async (view, beats) => {
            await stay(view, beats);
            // Between two beats: in the middle of one the old elements and the new are both there.
            await page.evaluate(async () => { window.held = await new Promise((done) => { window.hold = done; }); });
            await sleep(200);
            for (let i = 0; i < 3; i++) await browserOf.send('HeapProfiler.collectGarbage');
            const { nodes, jsEventListeners: listeners } = await browserOf.send('Memory.getDOMCounters');
            const { usedSize: heap } = await browserOf.send('Runtime.getHeapUsage');
            await page.evaluate(() => { window.hold = null; window.held(); });
            console.log(`    ${((Date.now() - began) / 60000).toFixed(1)} min, ${view}: heap ${heap} bytes, ${nodes} DOM nodes, ${listeners} listeners`);
            return { heap, nodes, listeners };
        };
        await go('overview');
        for (const view of views) await stay(view, 20);
        const before = await measure('cli', 5);
        for (const view of views) await stay(view, 20);
        const open = [await measure('overview', 20)];
        for (let i = 0; i < 10; i++) open.push(await measure('overview', Math.ceil((given.beats - 2 * tour) / 10)));
        const after = await measure('cli', 5);
        const verdicts = [['the open overview', open[0], open.at(-1)], ['the page', before, after]].map(([what, from, to]) => {
            const [heap, nodes, listeners] = ['heap', 'nodes', 'listeners'].map((name) => to[name] - from[name]);
            console.log(`    ${what} grew by ${heap} bytes, ${nodes} DOM nodes, ${listeners} listeners`);
            return heap < 1e6 && nodes <= 50 && listeners <= 5;
        });
        assert(verdicts.every(Boolean), 'it grows by at most 1 MB, 50 DOM nodes and 5 listeners');
    },

    async pictures() {
        await page.setViewportSize({ width: 1280, height: 800 });
        for (const [view, colorScheme] of [['overview', 'light'], ['latency', 'dark'], ['keys', 'light']]) {
            await page.emulateMedia({ colorScheme });
            await visit(view);
            await page.screenshot({ path: `console-${view}.png` });
        }
    },
};

(async () => {
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? execFileSync('sh', ['-c', 'command -v chromium']).toString().trim(),
        args: ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync',
            ...given.trusted ? [`--ignore-certificate-errors-spki-list=${fingerprint(given.trusted)}`] : []] });
    for (const name of given.parts) {
        const began = Date.now();
        page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
        page.setDefaultTimeout(120000); // this detects a hang, and says nothing about speed
        trouble = [];
        page.on('console', (m) => ['error', 'warning'].includes(m.type()) && !/getImageData/.test(m.text()) && trouble.push(m.text()));
        page.on('pageerror', (error) => trouble.push(error.stack));
        page.on('request', (request) => request.url().replace(/^blob:/, '').startsWith(given.url) || trouble.push(`asks for ${request.url()}`));
        try {
            await PARTS[name]();
            assert.deepEqual(trouble, []);
            console.log(`    ${name}: ${(Date.now() - began) / 1000} s`);
        } catch (error) {
            process.exitCode = 1;
            console.log(`    FAILED ${name}: ${error.stack.slice(0, 1800)}\n${trouble.slice(0, 5).join('\n')}`);
            await page.screenshot({ path: `failed-${name}.png` });
        }
        await page.close();
    }
    await browser.close();
})();
