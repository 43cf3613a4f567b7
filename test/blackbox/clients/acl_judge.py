"""A judge of who may do what, written from Redis's documentation alone ("ACL", "ACL SETUSER", "Key specifications"):
slow, plain, without a look at any server's source. What commands there are, their categories and where their keys
stand it learns from a real server's COMMAND.

    judge = Judge(conn)                               a connection to a real Redis
    user = judge.user(['on', '~a*', '+@read'])
    judge.decide(user, [b'GET', b'b'])                'ok', 'command', 'key' or 'channel'
"""

READ, WRITE = 'R', 'W'
# Which arguments are channels: publishing or subscribing needs the right to each.
CHANNELS = {'publish': slice(1, 2), 'spublish': slice(1, 2), 'subscribe': slice(1, None), 'ssubscribe': slice(1, None),
            'psubscribe': slice(1, None)}


def glob(pattern, text):
    """h?llo, h*llo, h[ae]llo, h[^e]llo, h[a-b]llo, and \\ before what is meant as it is."""
    if not pattern:
        return not text
    first, rest = pattern[:1], pattern[1:]
    if first == b'*':
        return any(glob(rest, text[i:]) for i in range(len(text) + 1))
    if not text:
        return False
    if first == b'[' and b']' in rest:
        inside, rest = rest.split(b']', 1)
        wanted = not inside.startswith(b'^')
        inside = inside.lstrip(b'^')
        found = False
        while inside:
            if inside[1:2] == b'-' and len(inside) > 2:
                found |= inside[0] <= text[0] <= inside[2]
                inside = inside[3:]
            else:
                found |= inside[0] == text[0]
                inside = inside[1:]
        return found == wanted and glob(rest, text[1:])
    if first == b'\\' and rest:
        first, rest = rest[:1], rest[1:]
    elif first == b'?':
        return glob(rest, text[1:])
    return first == text[:1] and glob(rest, text[1:])


class Command:
    def __init__(self, row, parent=None):
        self.name = row[0].decode().lower()
        self.parent = parent
        self.flags = {x.decode() if isinstance(x, bytes) else x for x in row[2]}
        self.categories = {x.decode().lstrip('@') for x in row[6]}
        self.specs = row[8]
        self.subcommands = {}
        for sub in row[9]:
            command = Command(sub, self)
            self.subcommands[command.name.split('|')[1]] = command


def fields(pairs):
    return pairs if isinstance(pairs, dict) else dict(zip(pairs[::2], pairs[1::2]))


def keys_of_spec(spec, argv):
    """(argument, flags) of each key that the specification finds."""
    spec = fields(spec)
    flags = {x.decode() for x in spec[b'flags']}
    begin, find = fields(spec[b'begin_search']), fields(spec[b'find_keys'])
    at = fields(begin[b'spec'])
    if begin[b'type'] == b'index':
        first = at[b'index']
    elif begin[b'type'] == b'keyword':
        step = 1 if at[b'startfrom'] >= 0 else -1
        first = at[b'startfrom'] if step > 0 else len(argv) + at[b'startfrom']
        while 0 < first < len(argv) and argv[first].upper() != at[b'keyword'].upper():
            first += step
        if not 0 < first < len(argv):
            return []
        first += 1
    else:
        return []
    how = fields(find[b'spec'])
    if find[b'type'] == b'range':
        last, step, limit = how[b'lastkey'], how[b'keystep'], how[b'limit']
        if last >= 0:
            last += first
        elif limit > 1:
            last = first + (len(argv) - first) // limit - 1
        else:
            last += len(argv)
        places = range(first, last + 1, step)
    elif find[b'type'] == b'keynum':
        count = int(argv[first + how[b'keynumidx']])
        places = [first + how[b'firstkey'] + i * how[b'keystep'] for i in range(count)]
    else:
        return []
    return [(argv[place], flags) for place in places]


class Selector:
    def __init__(self):
        self.commands, self.first_words = set(), set()
        self.keys, self.channels = [], []

    def add_keys(self, pattern, rights):
        """A pattern that stands there already gets these rights, too."""
        for i, (known, has) in enumerate(self.keys):
            if known == pattern:
                self.keys[i] = (known, has + rights)
                return
        self.keys.append((pattern, rights))


class User:
    def __init__(self):
        self.selectors = [Selector()]


class Judge:
    def __init__(self, conn):
        self.commands = {}
        for row in conn('COMMAND'):
            command = Command(row)
            if 'module' not in command.flags:
                self.commands[command.name] = command

    def every(self):
        for command in self.commands.values():
            yield command
            yield from command.subcommands.values()

    def find(self, name):
        name, _, sub = name.lower().partition('|')
        command = self.commands.get(name)
        return command.subcommands.get(sub) if command and sub else command

    # ---- rules ----

    def allow(self, selector, command, on):
        """A command, with all its subcommands."""
        for one in [command, *command.subcommands.values()]:
            (selector.commands.add if on else selector.commands.discard)(one.name)
        selector.first_words = {x for x in selector.first_words if x[0] != command.name}

    def rule(self, selector, rule):
        if rule in ('allkeys', '~*'):
            selector.keys = [(b'*', READ + WRITE)]
        elif rule == 'resetkeys':
            selector.keys = []
        elif rule in ('allchannels', '&*'):
            selector.channels = [b'*']
        elif rule == 'resetchannels':
            selector.channels = []
        elif rule in ('+@all', 'allcommands', '-@all', 'nocommands'):
            on = rule in ('+@all', 'allcommands')
            selector.commands = {c.name for c in self.every()} if on else set()
            selector.first_words = set()
        elif rule[:2] in ('+@', '-@'):
            for command in list(self.every()):
                if rule[2:] in command.categories:
                    self.allow(selector, command, rule[0] == '+')
        elif rule[0] in '+-':
            command = self.find(rule[1:])
            if command:
                self.allow(selector, command, rule[0] == '+')
            else:
                selector.first_words.add(tuple(rule[1:].lower().split('|')))
        elif rule[0] == '~':
            selector.add_keys(rule[1:].encode(), READ + WRITE)
        elif rule[0] == '%':
            rights, pattern = rule[1:].split('~', 1)
            selector.add_keys(pattern.encode(), rights.upper())
        elif rule[0] == '&':
            selector.channels.append(rule[1:].encode())
        else:
            raise ValueError(rule)

    def user(self, rules):
        """Rules as ACL SETUSER takes them; a selector is a list of its own."""
        user = User()
        for rule in rules:
            if isinstance(rule, list):
                user.selectors.append(Selector())
                for inner in rule:
                    self.rule(user.selectors[-1], inner)
            elif rule == 'clearselectors':
                del user.selectors[1:]
            elif rule not in ('on', 'off', 'nopass', 'resetpass') and rule[0] not in '><#!':
                self.rule(user.selectors[0], rule)
        return user

    # ---- decisions ----

    def resolve(self, argv):
        command = self.commands[argv[0].decode().lower()]
        return command.subcommands[argv[1].decode().lower()] if command.subcommands else command

    def keys(self, command, argv):
        """(key, rights that are needed). What the documentation says in words, of options, stands here by hand."""
        upper = [word.upper() for word in argv]
        found = [pair for spec in command.specs for pair in keys_of_spec(spec, argv)]
        if command.name == 'set':
            found = [(argv[1], {'access', 'update'} if b'GET' in upper[3:] else {'update'})]
        elif command.name == 'bitfield':
            found = [(argv[1], {'access', 'update'} if b'SET' in upper or b'INCRBY' in upper else {'access'})]
        elif command.name == 'sort':
            found = [(argv[1], {'access'})]
            found += [(argv[i + 1], {'update'}) for i, word in enumerate(upper) if word == b'STORE']
        for key, flags in found:
            if 'not_key' not in flags:
                writes = flags & {'insert', 'delete', 'update'}
                yield key, (READ if 'access' in flags else '') + (WRITE if writes else '')

    def selector_decides(self, selector, command, argv):
        parts = argv[0].decode().lower(), argv[1].decode().lower() if len(argv) > 1 else None
        if command.name not in selector.commands and parts not in selector.first_words \
                and 'no_auth' not in command.flags:
            return 'command'
        for key, needed in self.keys(command, argv):
            if not any(set(needed) <= set(rights) and glob(pattern, key) for pattern, rights in selector.keys):
                return 'key'
        for channel in argv[CHANNELS.get(command.name, slice(0, 0))]:
            if command.name == 'psubscribe':    # a pattern has to be allowed literally
                if channel not in selector.channels and b'*' not in selector.channels:
                    return 'channel'
            elif not any(glob(pattern, channel) for pattern in selector.channels):
                return 'channel'
        return 'ok'

    def decide(self, user, argv):
        """'ok' if a selector allows all of it; else the refusal of the one that came furthest."""
        command = self.resolve(argv)
        verdicts = {self.selector_decides(selector, command, argv) for selector in user.selectors}
        return next(v for v in ('ok', 'channel', 'key', 'command') if v in verdicts)
