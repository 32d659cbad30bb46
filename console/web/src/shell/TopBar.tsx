// The bar above every page: the sections, the node that answers, the theme and the caller.
import { request } from "../api/client";
import { reloadAll } from "../api/resource";
import { denial, useSession } from "../api/session";
import { HOME, namesOf, pathTo, useAddress } from "../lib/address";
import { useStore } from "../lib/store";
import { theme, toggleTheme } from "../lib/theme";
import { Tabs } from "../ui/layout";
import { Badge } from "../ui/marks";
import { Text } from "../ui/Text";
import { toast } from "../ui/Toast";

export function TopBar({ hasPages }: { hasPages: boolean }) {
  const session = useSession();
  const [section = ""] = namesOf(useAddress().pathname) ?? [];
  const sections = {
    "": denial(session, "Describe") ? "Overview" : "Cluster",
    topics: "Topics",
    schemas: "Schemas",
    groups: "Groups",
    transactions: "Transactions",
    diagnosis: "Diagnose",
    access: "Access",
  };
  const signOut = () =>
    request("delete", "/session", {}).then(reloadAll, (error: Error) => toast(error.message));
  return (
    <header class="top-bar">
      {hasPages && (
        <button class="skip" onClick={() => document.querySelector("main")?.focus()}>
          Skip to the content
        </button>
      )}
      <div class="brand">
        <img src={pathTo("assets", "icon.svg")} alt="" width={24} height={24} />
        Chronik
      </div>
      {hasPages && (
        <Tabs
          label="Sections"
          tabs={sections}
          current={section}
          pathOf={(name) => (name ? pathTo(name) : HOME)}
        />
      )}
      <div class="caller">
        {session.read_only && <Badge>Read-only</Badge>}
        <small class="version">
          Node {session.node_id} · {session.version}
        </small>
        <ThemeButton />
        {hasPages && session.sign_in.length > 0 && (
          <>
            <Text of={session.principal?.replace(/^User:/, "") ?? ""} />
            <button onClick={signOut}>Sign out</button>
          </>
        )}
      </div>
    </header>
  );
}

function ThemeButton() {
  const label = `Switch to ${useStore(theme) === "dark" ? "light" : "dark"} colours`;
  return (
    <button class="quiet" aria-label={label} title={label} onClick={toggleTheme}>
      <svg width="16" height="16" viewBox="0 0 16 16" aria-hidden="true">
        <circle cx="8" cy="8" r="7" fill="none" stroke="currentColor" stroke-width="1.5" />
        <path d="M8 1a7 7 0 0 1 0 14z" fill="currentColor" />
      </svg>
    </button>
  );
}
