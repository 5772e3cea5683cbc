/** A site's settings of npm. test/programs/uv-settings.test.ts has those of uv. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, get } from 'node:http'
import { describe, expect, it, onTestFinished } from 'vitest'
import { api } from '../e2e/server-api.ts'
import { storedText } from '../e2e/stored-text.ts'
import { program, token } from '../published/launcher-packages.ts'
import { cluster, expectSame, pathToken, registry, root, serve, ways, withFiles } from './site-bed.ts'

describe('npm', () => {
  let count = 0

  /** Its new version is the only one with this script, which writes its output to the file `made`. */
  function publish(report: string, script?: string): string[] {
    const name = `p${++count}`
    const manifest = { name, bin: { [name]: 'main.js' } }
    registry.publish({ ...manifest, version: '1.0.0' }, { 'main.js': program(`'old'`) })
    const scripts = script && { postinstall: `(${script}) > made` }
    const latest = {
      ...manifest,
      version: '2.0.0',
      publishedAt: new Date().toISOString(),
      scripts,
      hasInstallScript: !!script,
    }
    registry.publish(latest, { 'main.js': program(report) })
    return ['npx', '-y', name]
  }

  it.each([
    [
      'the global file that the built-in one names',
      { 'node_modules/npm/npmrc': `globalconfig=${root}/site/npmrc`, 'site/npmrc': 'before=2021-01-01' },
    ],
    [
      "the global file under the user's prefix, with a variable",
      { 'home/.npmrc': 'prefix=~/global', 'home/global/etc/npmrc': 'before=${SITE_DATE}' },
    ],
  ])('follows %s', async (_, files) => {
    withFiles(files)
    await expectSame(publish(`'new'`), 'old')
  })

  it('passes on unknown settings, and the file that one names', async () => {
    withFiles({ 'home/.npmrc': `from-file=${root}/site/data\ndangerously-allow-all-scripts=true`, 'site/data': 'file' })
    await expectSame(
      publish(`read('made').trim()`, 'cat $npm_config_from_file; echo " $npm_config_from_variable"'),
      'file variable',
    )
  })

  it("gives a token in a registry's path only to an install outside a sandbox, and shows it nowhere", async () => {
    withFiles({ 'home/.npmrc': `@team:registry=${registry.url}\${PATH_TOKEN}/` })
    for (const way of ways) {
      registry.requests.length = 0
      const { report } = await serve(['npx', '-y', '@team/absent'], way)
      const segment = way.package && !way.sandbox ? pathToken : 'withheld'
      expect(registry.requests.filter((each) => each.includes('absent'))[0]).toBe(`${segment}/@team/absent`)
      expect(report).not.toContain(pathToken)
    }
    withFiles({ 'node_modules/npm/npmrc': `@literal:registry=${registry.url}${pathToken}/` })
    expect((await serve(['npx', '-y', '@literal/absent'], { sandbox: false, package: false })).report).not.toContain(
      pathToken,
    )
    const [{ dataDir, logFile }] = cluster.nodes
    expect((storedText(dataDir) + readFileSync(logFile, 'utf8')).includes(pathToken)).toBe(false)
  })

  it("installs from such a registry with the node's token, or in a sandbox with the entry's", async () => {
    const gate = createServer(({ url, headers }, response) => {
      const [, rest] = /^\/(?:planted-in-a-path|token-of-the-entry)\/(.*)/.exec(url) ?? []
      if (rest === undefined) return void response.writeHead(401).end()
      // The registry builds the URLs of its archives from the host.
      const host = headers.host + url.slice(0, -rest.length - 1)
      get(registry.url + rest, { headers: { host } }, (answer) => answer.pipe(response.writeHead(answer.statusCode)))
    })
    await once(gate.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => gate.close().closeAllConnections())
    const origin = `http://127.0.0.1:${gate.address().port}`
    // A sandbox reaches a port on loopback only if the node's settings name it.
    withFiles({ 'home/.npmrc': `@other:registry=${origin}/\n@team:registry=${origin}/\${PATH_TOKEN}/` })
    registry.publish(
      { name: '@team/tool', version: '1.0.0', bin: { tool: 'main.js' } },
      { 'main.js': program(`'private'`) },
    )
    const words = ['npx', '-y', '@team/tool']
    expect((await serve(words, { sandbox: false, package: true })).report).toBe('private')
    await api(cluster.nodes[0], 'PUT /credentials/npm', { value: 'token-of-the-entry' })
    const own = { 'npm_config_@team:registry': `${origin}/\${credential:npm}/` }
    expect(await serve(words, { sandbox: true, package: true, env: own })).toMatchObject({
      report: 'private',
      shown: [],
    })
  })

  it('keeps secrets from a script in a sandbox, and names the settings that do not apply', async () => {
    const lines = [
      `//a.invalid/:_authToken=${token}`,
      `mirror=https://ci:${token}@a.invalid`,
      `upload-token=${token}`,
      `wide=${root}/home`,
    ]
    withFiles({ 'home/.npmrc': [...lines, 'dangerously-allow-all-scripts=true'].join('\n') })
    const words = publish(`read('made')`, `env; cat $npm_config_globalconfig ${root}/home/.npmrc ~/.npmrc; true`)
    for (const isPackage of [true, false]) {
      const { report, ...named } = await serve(words, { sandbox: true, package: isPackage })
      expect([report.includes('mirror="https://a.invalid"'), report.includes(token)]).toEqual([true, false])
      expect([named.logged, named.shown.toSorted()]).toEqual([
        ['upload-token', 'wide'],
        ['upload-token', 'wide'],
      ])
    }
  })
})
