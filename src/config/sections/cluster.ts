/** The `cluster` section: how a node finds its peers and authenticates to them. */
import { lowestFeatureLevel } from '../../model/cluster/feature-level.ts'
import { z } from 'zod'
import { parseAddress } from '../../model/addresses.ts'
import { isNodeId } from '../../model/ids.ts'
import { filled, flag, optionalText, optionalWholeNumber, text, textList } from '../keys.ts'

export const clusterSection = z.strictObject({
  name: text({
    default: 'quorate',
    about: 'cluster name, which peers must share',
    expected: '1 to 64 characters from A-Z a-z 0-9 . _ -',
    test: isNodeId,
  }),
  join: textList({
    about: 'peer addresses (listen.peer) of cluster nodes',
    expected: 'a list of HOST:PORT, for example [10.0.0.1:6271, 10.0.0.2:6271]',
    test: (value) => (parseAddress(value)?.port ?? 0) !== 0,
  }),
  bootstrapExpect: optionalWholeNumber({
    unit: 'nodes',
    min: 1,
    max: 7,
    about: 'number of nodes that bootstrap the cluster',
  }),
  statefulSet: optionalText({
    about: 'Kubernetes StatefulSet whose pods are the members; replaces bootstrapExpect',
    expected: 'the name of a StatefulSet',
    test: (value) => /^[a-z0-9][a-z0-9.-]*$/.test(value),
  }),
  serviceAccountDir: optionalText({
    about: 'directory with the token, ca.crt and namespace for reading the size of cluster.statefulSet',
    ...filled,
  }),
  featureLevelMax: optionalWholeNumber({
    unit: 'levels',
    min: lowestFeatureLevel,
    max: 1000,
    about: 'holds the feature level during an upgrade, so that nodes can be downgraded',
  }),
  relay: flag({ default: true, about: 'use and serve relays for links that cannot be made directly' }),
  secret: optionalText({
    about: 'shared secret that authenticates peers',
    expected: 'a string of at least 32 bytes, identical on all nodes',
    test: (value) => Buffer.byteLength(value) >= 32,
  }),
  secretFile: optionalText({ about: 'file that holds cluster.secret', ...filled }),
  tokenFile: optionalText({ about: 'file that holds a join token, for a node that joins a cluster', ...filled }),
})
