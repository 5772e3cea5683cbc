import path from 'node:path'

/** The folder of Quorate's package.json. This file and every bundle in `dist/` lie two levels below it. */
export const packageRoot: string = path.resolve(import.meta.dirname, '../..')
