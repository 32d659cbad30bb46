// Chooses between the waiting page, the sign-in form and the pages. The address stays as it is.
import { mustSignIn } from "../api/client";
import { useResource } from "../api/resource";
import { SessionContext } from "../api/session";
import { useStore } from "../lib/store";
import { Loaded } from "../ui/states";
import { Pages } from "./Pages";
import { SignIn } from "./SignIn";
import { TopBar } from "./TopBar";
import { Waiting } from "./Waiting";

export function App() {
  const resource = useResource("/session", {}, 4000);
  const wasRefused = useStore(mustSignIn);
  const session = resource.data;
  if (!session)
    return (
      <main>
        <Loaded resource={resource} what="the console">
          {() => null}
        </Loaded>
      </main>
    );
  const isWaiting = session.state === "waiting";
  const isSignedOut = session.sign_in.length > 0 && (wasRefused || session.principal === null);
  return (
    <SessionContext.Provider value={session}>
      <TopBar hasPages={!isWaiting && !isSignedOut} />
      {isWaiting ? <Waiting /> : isSignedOut ? <SignIn /> : <Pages key={session.principal} />}
    </SessionContext.Provider>
  );
}
