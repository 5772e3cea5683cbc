/** Runs before each test file of `.ci/run`. */

// Node.js parses these certificates at every start, which can double the cost of a fixture server. Tests stay on
// loopback, and do not need them. Only the download of a release's dependencies does.
const { NODE_EXTRA_CA_CERTS: certificates } = process.env
if (certificates !== undefined) process.env['MACHINE_CA_CERTS'] = certificates
delete process.env['NODE_EXTRA_CA_CERTS']
