/** `server add` and `server update` have some forty options. Their help shows them by subject, the usual ones first. */
import type { Command, Option } from 'commander'

const groups = {
  'Usual options:': '--env --header --upload --catalog --file --dry-run --watch',
  'Whose data it keeps:': '--user-volumes --volume --stateless --stateful',
  'Sandbox:': '--sandbox --read --write --allow-host --network --memory --no-sandbox',
  'Own code and packages:': '--include --install --no-install --listen --package --no-package --install-host',
  'Files and catalog entries:': '--from --input',
  'HTTP APIs and TLS:': '--api --openapi --tls-cert --tls-key --tls-ca',
  'Placement on several nodes:': '--replicas --where --spread --exclusive',
}

/** Call it after the last option was added. Those without a group come last. */
export function groupOptions(command: Command): void {
  const listed = Object.entries(groups).flatMap(([heading, flags]) =>
    flags.split(' ').map((flag) => ({ flag, heading })),
  )
  const rankOf = ({ long }: Option): number => {
    const index = listed.findIndex(({ flag }) => flag === long)
    return index === -1 ? listed.length : index
  }
  const other = 'Other options:'
  for (const option of command.options) option.helpGroup(listed[rankOf(option)]?.heading ?? other)
  // Commander orders the groups by their first options.
  ;(command.options as Option[]).sort((a, b) => rankOf(a) - rankOf(b))
  command.optionsGroup(other).helpOption(true)
}
