/** The entry point of the dashboard. */
import { render } from 'preact'
import { App } from './app.tsx'
import { completeConnect } from './client/connect.ts'
import { completeSignIn } from './client/sign-in.ts'

void completeSignIn()
void completeConnect()
render(<App />, document.body.appendChild(document.createElement('div')))
