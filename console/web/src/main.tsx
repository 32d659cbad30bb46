// The entry point. Each folder imports only from those after it in this list: `shell` (sign-in and
// navigation), `pages`, `ui` (shared components), `api` (requests and polling), and `lib`.
import { render } from "preact";
import { App } from "./shell/App";
import "./styles/index.css";

render(<App />, document.getElementById("app") ?? document.body);
