/** Maximum labels per node, and maximum name or value length in UTF-16 units. All nodes must agree on both. */
export const labelsMax = 64
export const labelLengthMax = 256
