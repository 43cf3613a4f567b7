// What a view is made of: cards, each of which asks the server for itself, and shows its own refusal.
import { Silence } from './api.js';
import { explain, h, show } from './dom.js';

export class Page {
    #loaders = new Set();
    #leaving = new AbortController();
    tools = h('.tools'); // beside the title

    constructor(params) { this.params = params; }

    // Aborted when the view is left.
    get signal() { return this.#leaving.signal; }

    leave() { this.#leaving.abort(); }

    // `load` is called now and at every refresh, and gives what `element` shows. Who has no right is not asked again:
    // that would fill ACL LOG. `once`: until the server has answered. Returns a function that loads at once.
    fill(element, load, { once = false } = {}) {
        let newest = 0;
        const loader = async () => {
            const turn = ++newest;
            if (once) this.#loaders.delete(loader);
            try {
                const content = await load();
                if (turn === newest) show(element, content);
            } catch (error) {
                if (error.code === 'NOPERM') this.#loaders.delete(loader);
                if (error instanceof Silence) this.#loaders.add(loader);
                if (turn === newest && !(error instanceof Silence && !once && element.firstChild)) show(element, h('p.refused', explain(error)));
            }
        };
        if (!once) this.#loaders.add(loader);
        loader();
        return loader;
    }

    // Options: tools (beside its title), narrow (shares its row), once. The card has a function reload().
    card(title, load, options = {}) {
        const body = h('.body');
        return Object.assign(frame(title, options, body), { reload: this.fill(body, load, options) });
    }

    // Without a frame.
    part(load) {
        const element = h('.part');
        this.fill(element, load);
        return element;
    }

    refresh() { return Promise.all([...this.#loaders].map((loader) => loader())); }

    // Into the address, so that it can be passed on.
    remember(name, value) {
        if (value == null) this.params.delete(name);
        else this.params.set(name, value);
        history.replaceState(null, '', `${location.hash.split('?')[0]}?${this.params}`);
    }

    // The parameter, if it is one of the options; else the first of these.
    option(name, options) {
        return Object.hasOwn(options, this.params.get(name)) ? this.params.get(name) : Object.keys(options)[0];
    }
}

export const frame = (title, { tools, narrow }, ...content) =>
    h(narrow ? 'section.card.narrow' : 'section.card', h('header', h('h2', title), tools && h('.tools', tools)), content);
