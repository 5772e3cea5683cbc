/** Whatever a server with a volume writes in its package is stored, or a warning names the file. */
import fs from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { Random } from '../../../../../src/std/random.ts'
import { seedsOf } from '../../../../seeds.ts'
import { bytesMax, LaunchBed, type Version } from '../../../../features/servers/packages/launch-bed.ts'

const memory = 'node_modules/@scope/memory'
const told = { CACHE_DIR: '${QUORATE_VOLUME}/cache' }
const shipped = {
  'main.js': 'code',
  [`${memory}/index.js`]: 'code',
  [`${memory}/node_modules/nested/index.js`]: 'code',
  'node_modules/.bin/memory': '-> ../@scope/memory/index.js',
  'node_modules/store/index.js': 'code',
}
const script: Version = { files: shipped, command: ['node', 'main.js'] }
const published: Version = { files: shipped, command: ['node', `${memory}/index.js`] }
const { 'main.js': _main, ...modules } = shipped
const site = '.quorate-env/lib/python3.12/site-packages'
const python: Version = {
  files: { 'src/app/__init__.py': 'code' },
  command: ['uv', 'run', 'app'],
  dependencies: {
    '.quorate-env/bin/app': 'code',
    [`${site}/store/__init__.py`]: 'code',
    [`${site}/app.pth`]: '/built/project/src\n',
    [`${site}/finder.py`]: '/built/project/src/app',
    '.quorate-install.json': JSON.stringify({
      builtAt: '/built/project',
      files: [`${site}/app.pth`, `${site}/finder.py`],
    }),
  },
}
const workspaceLink = { 'node_modules/workspace': '-> ../main.js' }
const withFiles = (version: Version, files: object): Version => ({ ...version, files: { ...version.files, ...files } })

describe('a generated history', () => {
  /** `own` is where the code that the command runs lies. */
  const servers = [
    { own: '.', version: script },
    { own: memory, version: published },
    { own: memory, version: { files: shipped, command: ['memory'] } },
    { own: memory, version: { files: shipped, command: ['npx', '-y', '@scope/memory'], installed: memory } },
    { own: '.', version: { ...script, files: { 'main.js': 'code' }, dependencies: modules } },
    {
      own: memory,
      version: { ...published, files: { 'main.js': 'code' }, dependencies: modules },
      isOwnInstalled: true,
    },
    { own: '.', version: python },
  ]

  it.each(seedsOf(42))('loses no write without a warning: seed %i', { timeout: 60_000 }, async (seed) => {
    const random = new Random(seed)
    const pick = <Item>(items: readonly Item[]): Item => items[random.uint32() % items.length]
    const { own, version: first, isOwnInstalled } = servers[seed % servers.length]
    const inOwn = ['own.db', 'data/deep.db', 'seed.json'].map((file) => path.join(own, file))
    const inModules = ['node_modules/store/store.db', `${memory}/node_modules/nested/nested.db`]
    const places = [...inOwn, ...(first === python ? [`${site}/store/store.db`] : inModules)]
    const withOwn = (version: Version, files: object): Version =>
      isOwnInstalled ? { ...version, dependencies: { ...version.dependencies, ...files } } : withFiles(version, files)
    const plain = withOwn(first, { [inOwn[2]]: 'seed' })
    const large = { [path.join(own, 'bundle')]: 'x'.repeat(bytesMax * 2) }
    const nextVersion = (step: number): Version => {
      const files = pick([
        { [path.join(own, 'new.js')]: `code ${step}` },
        { [inOwn[2]]: `seed ${step}` },
        { [path.join(own, 'data')]: 'a file' },
        { [inOwn[0]]: 'from a test run' },
        { [path.join(own, 'bundle')]: 'x'.repeat(bytesMax * 0.4) },
        large,
        workspaceLink,
        {},
      ])
      const next = withOwn(plain, files)
      const upgraded = next.dependencies && pick([{}, { [`${path.dirname(places[3])}/new`]: `code ${step}` }])
      return { ...next, dependencies: upgraded && { ...next.dependencies, ...upgraded }, env: pick([{}, told]) }
    }

    const bed = new LaunchBed()
    bed.storesModules = pick([false, true, true])
    const versions = [pick([plain, plain, plain, nextVersion(0)])]
    const written = new Map<string, string>()
    const history: string[] = []
    const lost = () => [...written].flatMap(([file, text]) => (bed.read(file) === text ? [] : file))
    /** Each place has a file name of its own, and a directory that is set aside is named as a whole. */
    const isNamed = (file: string, names: readonly string[]) =>
      names.some(
        (name) => name.includes(path.basename(file)) || (file.includes('data/') && /data\.replaced/.test(name)),
      )
    await bed.start(versions[0])
    for (let step = 1; step <= 10; step += 1) {
      const current = versions.at(-1)
      for (const file of [pick(places), pick(places)]) {
        if (file.includes('data/') && bed.read(path.dirname(file)) !== null) continue
        bed.write(file, `write ${step}`)
        written.set(file, `write ${step}`)
      }
      const { stray } = await bed.warnings()
      const event = pick(['move', 'update', 'update', 'failed update', 'rollback', 'restart', 'upgrade'])
      const next = event === 'rollback' ? pick(versions) : event.endsWith('update') ? nextVersion(step) : current
      history.push(`${event}: ${Object.keys(next.files).slice(5).join()} ${next.env?.CACHE_DIR ?? ''}`)
      const planned = await bed.forecast(next)
      if (event === 'move') bed.move()
      if (event === 'upgrade') bed.storesModules = true
      await bed.start(next)
      if (event === 'failed update') await bed.start(current)
      else versions.push(next)

      const { hidden, setAside } = await bed.warnings()
      // Nothing may change if the same version runs on the same node again.
      const mayLose = ['move', 'update', 'rollback'].includes(event)
      // The size and the links of a package are known only once it is installed.
      const directories = setAside.filter((name) => /data\.replaced/.test(name))
      const names = mayLose
        ? [...stray, ...planned, ...directories, ...(next.installed || next.dependencies ? hidden : [])]
        : []
      expect(
        lost().filter((file) => !isNamed(file, names)),
        history.join('\n'),
      ).toEqual([])
      for (const file of lost()) written.delete(file)
    }
  })
})

describe('an upload whose dependencies the cluster has installed', () => {
  it.each([
    ['in the volume', {}],
    ['in its copy', told],
  ])('runs its console script, which finds the project %s', async (_, env) => {
    const bed = new LaunchBed()
    await bed.start({ ...python, env })
    bed.move()
    await bed.start({ ...python, env })
    const { command, cwd, env: variables } = bed.located
    expect(command).toBe(`${variables.VIRTUAL_ENV}/bin/app`)
    const listed = path.resolve(variables.VIRTUAL_ENV, '..', site, bed.read(`${site}/app.pth`).trim())
    const found = [`${listed}/app`, bed.read(`${site}/finder.py`)].map((each) => fs.realpathSync(each))
    expect(found).toEqual([`${cwd}/src/app`, `${cwd}/src/app`])
    expect(await bed.warnings()).toEqual({ stray: [], hidden: [], setAside: [] })
  })

  it('keeps its environment out of the volume, and leaves a .venv there alone', async () => {
    const bed = new LaunchBed()
    await bed.start({ ...python, dependencies: undefined })
    bed.write('.venv/pyvenv.cfg', 'of uv run')
    await bed.start(python)
    expect(fs.readdirSync(`${bed.volume}/.package/main`).toSorted()).toEqual(['.venv', 'src'])
  })

  it("replaces the upload's own node_modules whole", async () => {
    const bed = new LaunchBed()
    await bed.start({ ...script, dependencies: { 'node_modules/store/index.js': 'for this node' } })
    expect([bed.read('node_modules/store/index.js'), bed.read(`${memory}/index.js`)]).toEqual(['for this node', null])
  })
})

describe('a published server that is uploaded with its dependencies', () => {
  const data = `${memory}/memory.jsonl`
  const pnpm = 'node_modules/.pnpm/memory@1/node_modules'

  it.each([
    ['its script', published],
    ['its program', { files: shipped, command: ['memory'] }],
    ['npx', { files: shipped, command: ['npx', '-y', 'memory'] }],
    ['the variable of the upload', { files: shipped, command: ['node', `\${QUORATE_PACKAGE}/${memory}/index.js`] }],
    ['its script, while the root cannot move', withFiles(published, workspaceLink)],
    [
      'a link that pnpm has made',
      {
        command: published.command,
        files: {
          [`${pnpm}/@scope/memory/index.js`]: 'code',
          [`${pnpm}/@scope/memory/node_modules/nested/index.js`]: 'code',
          [`${pnpm}/store/index.js`]: 'code',
          [memory]: '-> ../.pnpm/memory@1/node_modules/@scope/memory',
        },
      },
    ],
  ])('keeps its data and finds its dependencies, if the command names %s', async (_, version) => {
    const bed = new LaunchBed()
    await bed.start(version)
    bed.write(data, 'mine')
    expect(await bed.warnings()).toEqual({ stray: [], hidden: [], setAside: [] })
    bed.move()
    await bed.start(version)
    expect(bed.read(data)).toBe('mine')
    const real = fs.realpathSync(path.join(bed.root, memory))
    for (const file of ['node_modules/nested/index.js', '../node_modules/store/index.js'])
      expect(fs.readFileSync(path.join(real, file), 'utf8')).toBe('code')
  })

  it('takes what it has written under release 0.10.0 into the volume', async () => {
    const bed = new LaunchBed()
    bed.storesModules = false
    await bed.start(published)
    for (const file of [data, 'node_modules/store/db', 'node_modules/.cache/x', `${memory}/debug.log`])
      bed.write(file, 'mine')
    expect((await bed.warnings()).stray.toSorted()).toEqual([data, 'node_modules/store/db'])
    bed.storesModules = true
    await bed.start(published)
    expect((await bed.warnings()).stray).toEqual(['node_modules/store/db'])
    bed.move()
    await bed.start(published)
    expect(bed.read(data)).toBe('mine')
  })

  it('keeps its data when a script of the upload begins to load it', async () => {
    const bed = new LaunchBed()
    await bed.start(published)
    bed.write(data, 'mine')
    await bed.start(script)
    expect(bed.read(data)).toBe('mine')
  })
})

describe('an update of a server whose data is beside its code', () => {
  async function bedWithData() {
    const bed = new LaunchBed()
    await bed.start(script)
    bed.write('notes.db', 'mine')
    return bed
  }

  it.each([
    ['names the volume', { ...script, env: told }],
    ['is larger than the volume', withFiles(script, { bundle: 'x'.repeat(bytesMax * 2) })],
  ])('finds the data although the version %s', async (_, next) => {
    const bed = await bedWithData()
    expect(await bed.forecast(next)).toEqual([])
    await bed.start(next)
    expect([bed.read('notes.db'), await bed.warnings()]).toEqual(['mine', { stray: [], hidden: [], setAside: [] }])
  })

  it('names the data before and after, if the version cannot run from the volume', async () => {
    const bed = await bedWithData()
    const next = withFiles(script, workspaceLink)
    expect(await bed.forecast(next)).toEqual(['.package/main/notes.db'])
    await bed.start(next)
    expect((await bed.warnings()).hidden).toEqual(['.package/main/notes.db'])
  })

  it('keeps a shipped file that the server has changed, and says so before and after', async () => {
    const bed = new LaunchBed()
    await bed.start(withFiles(script, { 'notes.db': 'seed' }))
    bed.write('notes.db', 'mine')
    expect((await bed.plan(withFiles(script, { 'notes.db': 'seed', 'new.js': '' }))).kept).toEqual([])
    const next = withFiles(script, { 'notes.db': 'test data' })
    expect(await bed.plan(next)).toEqual({ files: [], kept: ['.package/main/notes.db'] })
    await bed.start(next)
    expect([bed.read('notes.db'), (await bed.warnings()).kept]).toEqual(['mine', ['.package/main/notes.db']])
    await bed.start(script)
    expect([bed.read('notes.db'), (await bed.warnings()).kept]).toEqual(['mine', undefined])
  })

  it('promises no rollback for a file that an earlier release has renamed', async () => {
    const bed = new LaunchBed()
    await bed.start(script)
    bed.write('notes.db', 'mine')
    await bed.start(withFiles(script, { 'notes.db/index.js': 'code' }))
    expect((await bed.warnings()).renamed).toBeUndefined()
    bed.downgradeStamp()
    expect((await bed.warnings()).renamed).toEqual([expect.stringContaining('notes.db.replaced-')])
  })

  describe('that an earlier release took out of the volume', () => {
    const outside = { ...script, env: told }

    async function bedWithNewerData() {
      const bed = await bedWithData()
      const [place, aside] = [`${bed.volume}/.package`, `${bed.volume}/aside`]
      fs.renameSync(place, aside)
      await bed.start(outside)
      bed.write('notes.db', 'newer')
      fs.renameSync(aside, place)
      bed.downgradeStamp()
      await bed.start(outside)
      return bed
    }

    it('keeps the data that it has written since', async () => {
      const bed = await bedWithNewerData()
      expect(bed.read('notes.db')).toBe('newer')
      expect(await bed.warnings()).toMatchObject({ stray: ['notes.db'], hidden: ['.package/main/notes.db'] })
    })

    it.each([
      ['environment', { ...outside, env: { ...told, MODE: 'fast' } }],
      ['code', withFiles(outside, { 'main.js': 'other code' })],
    ])('returns to that data after an update of its %s is undone', async (_, next) => {
      const bed = await bedWithNewerData()
      for (let round = 0; round < 2; round += 1) {
        await bed.start(next)
        expect([bed.read('notes.db'), await bed.leftTexts()]).toEqual(['mine', ['newer']])
        await bed.start(outside)
        expect([bed.read('notes.db'), await bed.leftTexts()]).toEqual(['newer', []])
      }
    })

    it('keeps what it has stored on another node when it moves back, and names the data that it left', async () => {
      const bed = await bedWithNewerData()
      const moveBack = bed.move()
      await bed.start(outside)
      bed.write('notes.db', 'newest')
      moveBack()
      await bed.start(outside)
      expect([bed.read('notes.db'), await bed.leftTexts()]).toEqual(['newest', ['newer']])
    })
  })
})

describe('a server whose code is outside its volume', () => {
  it("names a module that cannot enter the volume, also in a user's layer", async () => {
    const bed = new LaunchBed()
    await bed.start(withFiles(published, { [`${memory}/outside`]: '-> ../../store/index.js' }))
    expect(bed.unstoredCode()).toEqual({ module: '@scope/memory', obstacle: 'link' })
    bed.addLayer()
    expect(bed.unstoredCode()).toEqual({ module: '@scope/memory', obstacle: 'link' })
  })

  it('promises to store its files, unless a dependency has written one too', async () => {
    const bed = new LaunchBed()
    await bed.start({ ...script, env: told })
    bed.write('notes.db', 'mine')
    expect(await bed.storesAllFiles()).toBe(true)
    bed.write('node_modules/store/store.db', 'mine')
    expect(await bed.storesAllFiles()).toBe(false)
  })

  it('promises nothing if the volume has older files of the same directory', async () => {
    const bed = new LaunchBed()
    await bed.start({ ...script, env: told })
    bed.write('notes.db', 'newer')
    fs.mkdirSync(`${bed.volume}/.package/main`, { recursive: true })
    fs.writeFileSync(`${bed.volume}/.package/main/notes.db`, 'older')
    expect(await bed.storesAllFiles()).toBe(false)
  })
})
