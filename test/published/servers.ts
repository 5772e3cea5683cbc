/**
 * The table in docs/reference/servers/published.md. `entry` is the block from the server's README, with its
 * placeholders filled in.
 *
 * `calls` must all succeed, and the last one's result must contain `marker` or `text`. When they do not, the test runs
 * the `server allow` command that the error names. Without one, it runs the next of `byHand`. `steps` is what that
 * took.
 */
import { marker } from './stand-ins.ts'

export type Published = {
  readonly package: string
  readonly entry: object
  readonly calls: readonly (readonly [tool: string, input: object])[]
  readonly text?: string
  /** The server changes the files that it is given. */
  readonly writes?: true
  readonly byHand?: readonly (readonly string[])[]
  /** Absent until a run has shown them. The server must then only not look healthy while it fails. */
  readonly steps?: readonly string[]
  /** What its last error says, if no step helps. */
  readonly fails?: RegExp
}

const launched = (command: string) => (line: string, env?: object) => {
  const args = line.split(' ')
  const name = args.find((arg) => /^[@a-z]/.test(arg))?.replace(/@latest$/, '')
  return { package: name, entry: { command, args, ...(env && { env }) } }
}
const [npx, uvx] = [launched('npx'), launched('uvx')]
const url = 'http://web.test/'
const entities = [{ name: marker, entityType: 'colour', observations: [] }]
const thought = { thought: 'First', thoughtNumber: 1, totalThoughts: 1, nextThoughtNeeded: false }
/** Not in their READMEs. The SDKs would otherwise look for a cloud's metadata service. */
const outsideAws = { AWS_EC2_METADATA_DISABLED: 'true' }
const outsideAzure = { AZURE_TOKEN_CREDENTIALS: 'EnvironmentCredential', AZURE_MCP_COLLECT_TELEMETRY: 'false' }

/** Files in the directory that all nodes share, and in each node's home. */
export const sharedFiles = {
  'app/package.json': '{"dependencies": {"next": "16.0.0"}}',
  'code/main.js': `export function ${marker}() {}\n`,
  [`work/${marker}.txt`]: marker,
  'repo/.keep': '',
  'work/note.pdf': `%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 99]/Contents 4 0 R/Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>>endobj\n4 0 obj<</Length 38>>stream\nBT /F 9 Tf 9 9 Td (${marker}) Tj ET \nendstream endobj\ntrailer<</Root 1 0 R>>\nstartxref\n0\n%%EOF`,
}
export const homeFiles = {
  '.aws/credentials': ['default', 'team']
    .map((name) => `[${name}]\naws_access_key_id=a\naws_secret_access_key=b\n`)
    .join(''),
  '.gmail-mcp/gcp-oauth.keys.json': '{"installed": {"client_id": "a", "client_secret": "b"}}',
  '.gmail-mcp/credentials.json': '{"access_token": "stand-in"}',
}

export const serversWith = (shared: string): Record<string, Published> => ({
  playwright: { ...npx('@playwright/mcp@latest'), calls: [['browser_navigate', { url }]], steps: ['allow web.test'] },
  'chrome-devtools': {
    ...npx('-y chrome-devtools-mcp@latest'),
    calls: [['new_page', { url }]],
    byHand: [['update', '--', 'npx', '-y', 'chrome-devtools-mcp@latest', '--headless']],
    steps: ['update -- npx -y chrome-devtools-mcp@latest --headless (by hand)', 'allow web.test'],
  },
  context7: {
    ...npx('-y @upstash/context7-mcp --api-key YOUR_API_KEY'),
    calls: [['resolve-library-id', { query: 'colours', libraryName: 'paint' }]],
    steps: ['allow context7.com'],
  },
  filesystem: {
    ...npx(`-y @modelcontextprotocol/server-filesystem ${shared}/work`),
    calls: [
      ['write_file', { path: `${shared}/work/note.txt`, content: marker }],
      ['read_text_file', { path: `${shared}/work/note.txt` }],
    ],
    writes: true,
    steps: ['allow --write DIR/work'],
  },
  thinking: {
    ...npx('-y @modelcontextprotocol/server-sequential-thinking'),
    calls: [['sequentialthinking', thought]],
    text: 'thoughtHistoryLength',
    steps: [],
  },
  devops: {
    ...npx('-y @azure-devops/mcp contoso --authentication envvar', { ADO_MCP_AUTH_TOKEN: 'stand-in-token' }),
    calls: [['core_list_projects', {}]],
    steps: [
      'update --install-host github.com --install-host release-assets.githubusercontent.com --install-host nodejs.org',
      'allow dev.azure.com',
    ],
  },
  supabase: {
    ...npx('-y @supabase/mcp-server-supabase@latest', { SUPABASE_ACCESS_TOKEN: 'stand-in-token' }),
    calls: [['list_organizations', {}]],
    steps: ['allow supabase.com', 'allow api.supabase.com'],
  },
  github: {
    ...npx('-y @modelcontextprotocol/server-github', { GITHUB_PERSONAL_ACCESS_TOKEN: 'stand-in-token' }),
    calls: [['get_issue', { owner: 'a', repo: 'b', issue_number: 1 }]],
    steps: ['allow api.github.com'],
  },
  memory: {
    ...npx('-y @modelcontextprotocol/server-memory'),
    calls: [
      ['create_entities', { entities }],
      ['read_graph', {}],
    ],
    steps: [],
  },
  postgres: {
    ...npx('-y @modelcontextprotocol/server-postgres postgresql://postgres@db.test/mydb'),
    calls: [['query', { sql: "SELECT 'ultra' || 'marine' AS colour" }]],
    steps: [],
  },
  azure: {
    ...npx('-y @azure/mcp@latest server start', {
      ...outsideAzure,
      AZURE_TENANT_ID: 'tenant',
      AZURE_CLIENT_ID: 'client',
      AZURE_CLIENT_SECRET: 'stand-in-secret',
    }),
    calls: [['subscription_list', {}]],
    steps: ['allow login.microsoftonline.com', 'allow management.azure.com'],
  },
  everything: {
    ...npx('-y @modelcontextprotocol/server-everything'),
    calls: [['echo', { message: marker }]],
    steps: [],
  },
  notion: {
    ...npx('-y @notionhq/notion-mcp-server', { NOTION_TOKEN: 'stand-in-token' }),
    calls: [['API-get-self', {}]],
    steps: ['allow api.notion.com'],
  },
  maps: {
    ...npx('-y @modelcontextprotocol/server-google-maps', { GOOGLE_MAPS_API_KEY: 'stand-in-key' }),
    calls: [['maps_geocode', { address: 'Main Street' }]],
    steps: ['allow maps.googleapis.com'],
  },
  gmail: {
    ...npx('@gongrzhe/server-gmail-autoauth-mcp'),
    calls: [['list_email_labels', {}]],
    byHand: [['allow', '--read', '~/.gmail-mcp']],
    steps: ['allow --read ~/.gmail-mcp', 'allow gmail.googleapis.com'],
  },
  nx: { ...npx('nx-mcp@latest'), calls: [['nx_docs', { userQuery: 'caching' }]], steps: ['allow nx.dev'] },
  circleci: {
    ...npx('-y @circleci/mcp-server-circleci@latest', {
      CIRCLECI_TOKEN: 'stand-in-token',
      CIRCLECI_BASE_URL: 'https://circleci.com',
      MAX_MCP_OUTPUT_LENGTH: '50000',
    }),
    calls: [['list_followed_projects', { params: {} }]],
    steps: [],
  },
  n8n: {
    ...npx('n8n-mcp', { MCP_MODE: 'stdio', LOG_LEVEL: 'error', DISABLE_CONSOLE_OUTPUT: 'true' }),
    calls: [['search_nodes', { query: 'slack', limit: 1 }]],
    text: 'nodes-base.slack',
    steps: [],
  },
  cclsp: {
    ...npx('cclsp@latest', { CCLSP_CONFIG_PATH: `${shared}/code/cclsp.json` }),
    calls: [['find_definition', { file_path: `${shared}/code/main.js`, symbol_name: marker }]],
    text: 'main.js:1:',
    byHand: [['allow', '--read', `${shared}/code`]],
    steps: ['allow --read DIR/code/cclsp.json', 'allow --read DIR/code'],
  },
  next: {
    ...npx('-y next-devtools-mcp@latest'),
    calls: [['nextjs_docs', { project_path: `${shared}/app` }]],
    text: 'use_bundled_docs',
    byHand: [['allow', '--read', `${shared}/app`]],
    steps: ['allow --read DIR/app'],
  },

  qdrant: {
    ...uvx('mcp-server-qdrant', {
      QDRANT_LOCAL_PATH: `${shared}/work/qdrant`,
      COLLECTION_NAME: 'colours',
      EMBEDDING_MODEL: 'sentence-transformers/all-MiniLM-L6-v2',
    }),
    calls: [
      ['qdrant-store', { information: marker }],
      ['qdrant-find', { query: 'blue' }],
    ],
    writes: true,
    steps: ['allow --write DIR/work huggingface.co'],
  },
  git: {
    ...uvx(`mcp-server-git --repository ${shared}/repo`),
    calls: [['git_log', { repo_path: `${shared}/repo` }]],
    writes: true,
    steps: ['allow --write DIR/repo'],
  },
  'aws-docs': {
    ...uvx('awslabs.aws-documentation-mcp-server@latest', {
      FASTMCP_LOG_LEVEL: 'ERROR',
      AWS_DOCUMENTATION_PARTITION: 'aws',
    }),
    calls: [['read_documentation', { url: 'https://docs.aws.amazon.com/lambda/index.html' }]],
    steps: ['allow docs.aws.amazon.com'],
  },
  fetch: {
    ...uvx('mcp-server-fetch'), // Without `raw`, it installs a library from npm during the call.
    calls: [['fetch', { url, raw: true }]],
    text: 'A sentence about',
    byHand: [['update', '--', 'uvx', 'mcp-server-fetch', '--allow-private-ips']],
    steps: ['allow web.test', 'update -- uvx mcp-server-fetch --allow-private-ips (by hand)'],
  },
  atlassian: {
    ...uvx('mcp-atlassian', {
      JIRA_URL: 'https://your-company.atlassian.net',
      JIRA_USERNAME: 'your.email@company.com',
      JIRA_API_TOKEN: 'your_api_token',
      CONFLUENCE_URL: 'https://your-company.atlassian.net/wiki',
      CONFLUENCE_USERNAME: 'your.email@company.com',
      CONFLUENCE_API_TOKEN: 'your_api_token',
    }),
    calls: [['jira_get_issue', { issue_key: 'PROJ-1' }]],
    steps: [],
    // It does not start with version 0.6.7 of markdown-to-confluence.
    fails: /cannot import name 'markdown_to_html'/,
  },
  word: {
    ...uvx('--from office-word-mcp-server word_mcp_server'),
    calls: [
      ['create_document', { filename: `${shared}/work/note.docx`, title: marker }],
      ['get_document_info', { filename: `${shared}/work/note.docx` }],
    ],
    byHand: [['allow', '--write', `${shared}/work`]],
    writes: true,
    steps: ['allow --write DIR/work'],
  },
  excel: {
    ...uvx(`excel-mcp-server stdio --allow-dir ${shared}/work`),
    calls: [['create_workbook', { path: `${shared}/work/book.xlsx`, overwrite: true }]],
    text: 'book.xlsx',
    writes: true,
    steps: ['allow --write DIR/work'],
  },
  pdf: {
    ...uvx(`pdf-tools-mcp --workspace_path ${shared}/work --tempfile_dir ${shared}/work`),
    calls: [['read_pdf_pages', { pdf_file_path: `${shared}/work/note.pdf` }]],
    // It does not start with version 2 of the MCP SDK.
    fails: /No module named 'mcp.server.fastmcp'/,
    writes: true,
    steps: ['allow --write DIR/work'],
  },
  forager: {
    ...uvx('--python >=3.10,<3.14 web-forager serve'),
    calls: [['web_fetch', { url }]],
    text: 'A sentence about',
    steps: ['allow web.test'],
  },
  cli: {
    ...uvx('cli-mcp-server', {
      ALLOWED_DIR: `${shared}/work`,
      ALLOWED_COMMANDS: 'ls,cat,pwd,echo',
      ALLOWED_FLAGS: '-l,-a,--help,--version',
      MAX_COMMAND_LENGTH: '1024',
      COMMAND_TIMEOUT: '30',
      ALLOW_SHELL_OPERATORS: 'false',
    }),
    calls: [['run_command', { command: 'ls' }]],
    // It does not start with version 2 of the MCP SDK.
    fails: /no attribute 'list_tools'/,
    steps: ['allow --read DIR/work'],
  },
  lean: { ...uvx('lean-lsp-mcp'), calls: [['lean_loogle', { query: 'Nat' }]], steps: ['allow loogle.lean-lang.org'] },
  bedrock: {
    ...uvx('awslabs.bedrock-kb-retrieval-mcp-server@latest', {
      ...outsideAws,
      AWS_PROFILE: 'team',
      AWS_REGION: 'us-east-1',
      FASTMCP_LOG_LEVEL: 'ERROR',
      BEDROCK_KB_RERANKING_ENABLED: 'false',
    }),
    calls: [['QueryKnowledgeBases', { query: 'blue', knowledge_base_id: 'ABCDEFGHIJ' }]],
    steps: [
      'allow --read ~/.aws',
      'allow bedrock-agent.us-east-1.amazonaws.com bedrock-agent-runtime.us-east-1.amazonaws.com',
    ],
  },
  'aws-api': {
    ...uvx('awslabs.aws-api-mcp-server@latest', { ...outsideAws, AWS_REGION: 'us-east-1' }),
    calls: [['call_aws', { cli_command: 'aws lambda list-functions' }]],
    steps: [
      'allow servicereference.us-east-1.amazonaws.com',
      'allow --read ~/.aws',
      'allow lambda.us-east-1.amazonaws.com',
    ],
  },
  duckdb: {
    ...uvx('mcp-server-duckdb --db-path ~/mcp-server-duckdb/data/data.db'),
    calls: [['query', { query: "SELECT 'ultra' || 'marine'" }]],
    steps: [],
    // It creates the directory without expanding the tilde, and then opens the file with it expanded.
    fails: /Cannot open file/,
  },
  tooluniverse: {
    ...uvx('--refresh tooluniverse', { PYTHONIOENCODING: 'utf-8' }),
    calls: [['execute_tool', { tool_name: 'UniProt_get_function_by_accession', arguments: { accession: 'P05067' } }]],
    steps: ['allow rest.uniprot.org'],
  },
})
