/**
 * Preloaded by as-macos.sh. This process, and every Node.js process below it, finds the platform darwin, neither /proc nor /sys, and no
 * loopback address but 127.0.0.1. Dependencies and Node.js itself still see Linux, because they choose native code by it.
 */
const childProcess = require('node:child_process')
const fs = require('node:fs')
const { syncBuiltinESMExports } = require('node:module')
const net = require('node:net')

function callerOf(callee) {
  const original = Object.fromEntries(['prepareStackTrace', 'stackTraceLimit'].map((key) => [key, Error[key]]))
  Object.assign(Error, { prepareStackTrace: (_, frames) => frames, stackTraceLimit: 3 })
  const trace = {}
  Error.captureStackTrace(trace, callee)
  const files = trace.stack.map((frame) => frame.getFileName() ?? '')
  Object.assign(Error, original)
  return files.find((file) => file !== 'node:os') ?? ''
}

function platform() {
  return /^node:|\/node_modules\/(?!quorate\/)/.test(callerOf(platform)) ? 'linux' : 'darwin'
}
Object.defineProperty(process, 'platform', { get: platform })

/** The proxy keeps the function's properties, such as `realpath.native`. */
function changeArguments(owner, name, change) {
  owner[name] = new Proxy(owner[name], { apply: (target, self, args) => Reflect.apply(target, self, change(args)) })
}

const isKernelPath = (file) =>
  (typeof file === 'string' || Buffer.isBuffer(file)) && /^\/(?:proc|sys)(?:\/|$)/.test(String(file))
const readers = /^(?:access|createReadStream|exists|l?stat|open|opendir|readdir|readFile|readlink|realpath)(?:Sync)?$/
for (const owner of [fs, fs.promises])
  for (const name of Object.keys(owner).filter((each) => readers.test(each)))
    changeArguments(owner, name, (args) => (isKernelPath(args[0]) ? args.with(0, `/absent${args[0]}`) : args))

// The build contains the loader of LevelDB, which therefore chooses the library for macOS.
changeArguments(process, 'dlopen', (args) =>
  args.with(1, args[1].replace(/(?<=\/prebuilds\/)darwin-[^/]+/, `linux-${process.arch}`)),
)

// No machine has this address, which is reserved for documentation, so listening fails with EADDRNOTAVAIL.
const bindable = (host) => (/^127\.(?!0\.0\.1$)[\d.]+$/.test(host) ? '192.0.2.1' : host)
changeArguments(net.Server.prototype, 'listen', (args) =>
  args.map((each) =>
    typeof each === 'string' ? bindable(each) : each?.host ? { ...each, host: bindable(each.host) } : each,
  ),
)

// The flag leaves this process's environment, which tests compare, and joins that of each child.
const flag = `--require=${__filename}`
const others = (process.env.NODE_OPTIONS ?? '').replaceAll(flag, '').trim()
if (others === '') delete process.env.NODE_OPTIONS
else process.env.NODE_OPTIONS = others

changeArguments(childProcess.ChildProcess.prototype, 'spawn', ([options]) => {
  const pairs = options.envPairs ?? []
  const given = pairs.find((pair) => pair.startsWith('NODE_OPTIONS='))
  return [{ ...options, envPairs: [...pairs.filter((pair) => pair !== given), `${given ?? 'NODE_OPTIONS='} ${flag}`] }]
})
for (const name of ['spawnSync', 'execFileSync', 'execSync'])
  changeArguments(childProcess, name, (args) => {
    const hasOptions = args.length > 1 && !Array.isArray(args.at(-1))
    const { env = process.env, ...options } = (hasOptions && args.at(-1)) || {}
    const faked = { ...env, NODE_OPTIONS: `${env.NODE_OPTIONS ?? ''} ${flag}` }
    return [...(hasOptions ? args.slice(0, -1) : args), { ...options, env: faked }]
  })

syncBuiltinESMExports()
