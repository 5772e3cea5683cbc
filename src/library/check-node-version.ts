/** Each entry point of the library imports this first, so that no other module runs on a Node.js that is too old. */
import { nodeVersionProblem } from '../std/node-version.ts'

const problem = nodeVersionProblem()
if (problem !== null) throw new Error(problem)
