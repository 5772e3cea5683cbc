import { expect, it } from 'vitest'
import { namedHosts } from '../../../src/model/server/mentions.ts'

it.each([
  [['postgresql://user:p%40ss@DB.example/main'], {}, ['db.example:5432']],
  [['--url=https://api.example:8443/v1', '--to', 'ws://10.0.0.7'], {}, ['api.example:8443', '10.0.0.7:80']],
  [['mongodb://a.example:1,b.example/db'], {}, ['a.example:1', 'b.example:27017']],
  [[], { PGHOST: 'db.example', PGPORT: '6432', MYSQL_HOST: 'sql.example' }, ['db.example:6432', 'sql.example']],
  [['--host', 'db.example', '--port=7'], {}, ['db.example:7']],
  [[], { CONFIG: '{"url":"https://api.example"}' }, ['api.example:443']],
  [['s3://bucket/key', 'file://notes/a', 'postgres:16', '--server', 'stdio', '12:30'], {}, []],
  [
    ['git+https://git.example/a.git', '--registry', 'https://npm.example'],
    { HTTPS_PROXY: 'http://p.example:3128' },
    [],
  ],
  [
    ['https://api.${REGION}.example/', 'https://${HOST}/', 'postgres://user:pa/ss@db.example'],
    { USE_HOST: 'true' },
    [],
  ],
])('finds in %j and %j the hosts %j', (args, env, hosts) => {
  expect(namedHosts({ args, env }).map(({ pattern }) => pattern)).toEqual(hosts)
})
