/** The entry point of the dashboard. */
import { render } from 'preact'
import { App } from './app.tsx'
import { completeSignIn } from './client/sign-in.ts'

void completeSignIn()
render(<App />, document.body.appendChild(document.createElement('div')))
