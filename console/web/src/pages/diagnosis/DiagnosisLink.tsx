// A link to the diagnosis of a user, a client id or a group.
import type { ComponentChildren } from "preact";
import { pathTo, queryString } from "../../lib/address";
import { Link } from "../../ui/Link";

export type Subject = { user?: string; client_id?: string; group?: string };

export function DiagnosisLink({ of, children }: { of: Subject; children: ComponentChildren }) {
  return <Link to={pathTo("diagnosis") + queryString(of)}>{children}</Link>;
}
