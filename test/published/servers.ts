/**
 * The table in docs/servers/packages.md. `add` is the rest of `quorate server add NAME`. `prepare` lists calls that are made once.
 * `check` is a call and a text that its result must contain, before and after the loss of the server's node.
 */
const entities = [{ name: 'Ada', entityType: 'person', observations: ['wrote the first program'] }]
const thought = { thought: 'First', thoughtNumber: 1, totalThoughts: 1, nextThoughtNeeded: false }

export const serversWith = (shared: string) => ({
  everything: {
    add: '-- npx -y @modelcontextprotocol/server-everything',
    check: ['echo', { message: 'hello' }, 'Echo: hello'],
  },
  memory: {
    add: '--volume -- npx -y @modelcontextprotocol/server-memory',
    prepare: [['create_entities', { entities }]],
    check: ['read_graph', {}, 'wrote the first program'],
  },
  files: {
    add: `--write ${shared} -- npx -y @modelcontextprotocol/server-filesystem ${shared}`,
    prepare: [['write_file', { path: `${shared}/note.txt`, content: 'a shared note' }]],
    check: ['read_text_file', { path: `${shared}/note.txt` }, 'a shared note'],
  },
  thinking: {
    add: '-- npx -y @modelcontextprotocol/server-sequential-thinking',
    check: ['sequentialthinking', thought, 'thoughtHistoryLength'],
  },
  redis: {
    add: '--allow-host redis.test -- npx -y @modelcontextprotocol/server-redis redis://redis.test:6379',
    prepare: [['set', { key: 'colour', value: 'ultramarine' }]],
    check: ['get', { key: 'colour' }, 'ultramarine'],
  },
  search: {
    add: '--allow-host search.test --env SEARXNG_URL=http://search.test -- npx -y mcp-searxng',
    check: ['searxng_web_search', { query: 'quorum' }, 'A result for quorum'],
  },
  images: {
    add: '--allow-host web.test -- npx -y mcp-image-extractor',
    check: ['extract_image_from_url', { url: 'http://web.test/dot.png' }, 'image/png'],
  },
  sql: {
    add: '--volume -- npx -y @xexr/mcp-libsql --url file:notes.db',
    prepare: [
      ['create-table', { query: 'CREATE TABLE notes (body TEXT)' }],
      ['write-query', { query: "INSERT INTO notes VALUES ('a stored row')" }],
    ],
    check: ['read-query', { query: 'SELECT body FROM notes' }, 'a stored row'],
  },
  browser: {
    add: '--allow-host web.test -- npx @playwright/mcp@latest --executable-path /usr/bin/chromium',
    check: ['browser_navigate', { url: 'http://web.test/' }, 'Page Title: A test page'],
  },
  fetch: {
    add: '--allow-host web.test -- uvx mcp-server-fetch',
    check: ['fetch', { url: 'http://web.test/', raw: true }, 'The body of the page'],
  },
})
