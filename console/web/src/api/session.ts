// Who the caller is, and what the ACLs allow. The server enforces them; the console only explains.
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Session } from "./types";

export const SessionContext = createContext<Session | null>(null);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (!session) throw new Error("A page was rendered without a session.");
  return session;
}

/** Why the caller may not do this, or undefined if the caller may. */
export function denial(subject: { operations: string[] }, operation: string, name = "the cluster") {
  return subject.operations.includes(operation)
    ? undefined
    : `You need the permission ${operation} on ${name}.`;
}
