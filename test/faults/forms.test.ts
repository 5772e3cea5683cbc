import { testForms } from '../fidelity/form-cases.ts'

testForms('others')
