/**
 * This release runs only beside the previous one. In an older cluster, the restarted node could not connect to the
 * others, so `install` refuses to upgrade a running node there.
 */
import { lowestFeatureLevel } from '../../../model/cluster/feature-level.ts'
import { OperatingError } from '../../../model/operating-error.ts'

export function refuseOldCluster(featureLevel: number, version: string): void {
  if (featureLevel >= lowestFeatureLevel) return
  throw new OperatingError(
    'incompatible-version',
    [
      `nothing was changed, because the cluster is at feature level ${featureLevel}, and ${version} can join a running cluster only from level ${lowestFeatureLevel}. Upgrade with all nodes stopped:`,
      '1. Run this command on every other machine too. It checks their configuration, and changes nothing.',
      '2. Read the upgrade steps in CHANGELOG.md, and save a backup: quorate snapshot save FILE',
      '3. On every machine: sudo systemctl stop quorate',
      '4. On every machine, run this command again.',
      '5. On every machine: sudo systemctl start quorate',
      `If "quorate upgrade status" shows that every node supports level ${lowestFeatureLevel}, you need no stop: run "quorate upgrade finalize", and then this command.`,
    ].join('\n'),
  )
}
