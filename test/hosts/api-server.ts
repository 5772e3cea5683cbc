/** A real Kubernetes API server with etcd. Without controllers or a kubelet, it stores objects and runs none. */
import { spawn, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { waitFor } from '../wait.ts'
import { bridgeAddress } from './places.ts'
import type { Laptop } from './shell.ts'

/** Points the laptop's `kubectl` and `helm` at the server. Returns the function that stops it. */
export async function startApiServer({ home, env, sh }: Laptop): Promise<() => Promise<void>> {
  const token = randomUUID()
  const url = `https://${bridgeAddress}`
  await sh(`
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes -addext subjectAltName=IP:${bridgeAddress} \
      -keyout api-key.pem -out api.pem
    echo '${token},admin,admin,system:masters' >tokens
    kubectl config set-cluster test --server ${url} --certificate-authority api.pem --embed-certs
    kubectl config set-credentials admin --token ${token}
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test`)
  let log = ''
  const start = (program: string, flags: Record<string, string>): ChildProcess => {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
    const child = spawn(program, args, { cwd: home, env, stdio: ['ignore', 'ignore', 'pipe'] })
    child.stderr.on('data', (chunk) => (log = (log + chunk).slice(-4000)))
    return child
  }
  const children = [
    start('etcd', { 'unsafe-no-fsync': 'true', 'log-level': 'error' }),
    start('kube-apiserver', {
      'etcd-servers': 'http://127.0.0.1:2379',
      'bind-address': bridgeAddress,
      'advertise-address': bridgeAddress,
      'secure-port': '443',
      'service-cluster-ip-range': '10.96.0.0/24',
      'tls-cert-file': 'api.pem',
      'tls-private-key-file': 'api-key.pem',
      'service-account-key-file': 'api-key.pem',
      'service-account-signing-key-file': 'api-key.pem',
      'service-account-issuer': url,
      'token-auth-file': 'tokens',
      'authorization-mode': 'RBAC',
      'kubelet-preferred-address-types': 'InternalIP',
    }),
  ]
  const exits = children.map((child) => once(child, 'exit'))
  const isReady = (): Promise<string | null> => sh('kubectl get service kubernetes').catch(() => null)
  await waitFor(() => `the API server:\n${log}`, isReady, 180_000, 2000)
  return async () => {
    for (const child of children) child.kill('SIGKILL')
    await Promise.all(exits)
  }
}
