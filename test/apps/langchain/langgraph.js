// node langgraph.js PORT...: an agent's requests go to these nodes in turn, and each must see what the last has stored.
const assert = require('assert/strict');
const { Annotation, END, START, StateGraph } = require('@langchain/langgraph');
const { RedisSaver } = require('@langchain/langgraph-checkpoint-redis');
const { RedisStore } = require('@langchain/langgraph-checkpoint-redis/store');

const TURNS = 6, USER = ['users', 'ada'];
const vector = (text) => [1, text.length];
const embed = { embedQuery: async (text) => vector(text), embedDocuments: async (texts) => texts.map(vector) };
const State = Annotation.Root({ turns: Annotation({ reducer: (a, b) => a.concat(b), default: () => [] }) });
const graph = new StateGraph(State).addNode('listen', () => ({})).addEdge(START, 'listen').addEdge('listen', END);

async function main() {
    const nodes = [], turns = [];
    for (const url of process.argv.slice(2).map((port) => `redis://127.0.0.1:${port}`)) {
        nodes.push({ agent: graph.compile({ checkpointer: await RedisSaver.fromUrl(url) }),
            store: await RedisStore.fromConnString(url, { index: { dims: 2, embed, fields: ['text'] } }) });
    }
    for (let turn = 0; turn < TURNS; turn++)
        await nodes[turn % nodes.length].store.put(USER, 'mood', { text: `mood ${turn}` });
    for (const { store } of nodes) {
        for (const options of [{}, { query: 'mood' }])
            assert.deepEqual((await store.search(USER, options)).map((item) => item.value.text), [`mood ${TURNS - 1}`]);
    }
    for (const [turn, { agent }] of nodes.entries()) {
        turns.push(turn);
        assert.deepEqual((await agent.invoke({ turns: [turn] }, { configurable: { thread_id: 'chat' } })).turns, turns);
    }
}

main().then(() => process.exit(0), (error) => { console.error(error); process.exit(1); });
