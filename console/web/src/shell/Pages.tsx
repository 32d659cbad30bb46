// Maps the path to a page, and moves the focus as loading a new document would.
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { ACCESS_TABS, AccessPage } from "../pages/access/AccessPage";
import { FirstPage } from "../pages/cluster/FirstPage";
import { DiagnosisPage } from "../pages/diagnosis/DiagnosisPage";
import { GROUP_TABS, GroupPage } from "../pages/groups/GroupPage";
import { GroupsPage } from "../pages/groups/GroupsPage";
import { SubjectPage } from "../pages/schemas/SubjectPage";
import { SubjectsPage } from "../pages/schemas/SubjectsPage";
import { TOPIC_TABS, TopicPage } from "../pages/topics/TopicPage";
import { TopicsPage } from "../pages/topics/TopicsPage";
import { TransactionsPage } from "../pages/transactions/TransactionsPage";
import { HOME, namesOf, useAddress } from "../lib/address";
import { DialogHost } from "../ui/Dialog";
import { PageHeader } from "../ui/layout";
import { Link } from "../ui/Link";
import { Empty } from "../ui/states";
import { Toast } from "../ui/Toast";

export function Pages() {
  const { pathname } = useAddress();
  const names = namesOf(pathname);
  // The tabs of a page share its identity, and so its data and its focus.
  const identity = JSON.stringify(names?.slice(0, names[0] === "access" ? 1 : 2) ?? null);
  const previous = useRef(identity);
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    if (previous.current === identity) return;
    previous.current = identity;
    main.current?.focus();
    scrollTo(0, 0);
  }, [identity]);
  useEffect(() => {
    addEventListener("keydown", focusSearch);
    return () => removeEventListener("keydown", focusSearch);
  }, []);
  return (
    <main ref={main} tabIndex={-1}>
      <Page key={identity} names={names} />
      <DialogHost key={pathname} />
      <Toast />
    </main>
  );
}

function Page({ names }: { names: string[] | null }) {
  const [error] = useErrorBoundary((thrown) => reportError(thrown));
  if (error)
    return (
      <Empty title="The console failed to show this page">
        Reload it. The error is: {String(error)}
      </Empty>
    );
  return (
    (names && route(names)) ?? (
      <>
        <PageHeader title="Not found" />
        <Empty title="The console has no page at this address">
          <Link to={HOME}>Go to the first page</Link>
        </Empty>
      </>
    )
  );
}

function route([section, name, tab, ...rest]: string[]) {
  const has = (tabs: object, wanted?: string) =>
    wanted === undefined || Object.hasOwn(tabs, wanted);
  if (rest.length > 0) return null;
  switch (section) {
    case undefined:
      return <FirstPage />;
    case "topics":
      if (name === undefined) return <TopicsPage />;
      return has(TOPIC_TABS, tab) ? <TopicPage name={name} tab={tab} /> : null;
    case "schemas":
      if (name === undefined) return <SubjectsPage />;
      return tab === undefined ? <SubjectPage name={name} /> : null;
    case "groups":
      if (name === undefined) return <GroupsPage />;
      return has(GROUP_TABS, tab) ? <GroupPage name={name} tab={tab} /> : null;
    case "transactions":
      return name === undefined ? <TransactionsPage /> : null;
    case "diagnosis":
      return name === undefined ? <DiagnosisPage /> : null;
    case "access":
      return has(ACCESS_TABS, name) && tab === undefined ? <AccessPage tab={name} /> : null;
    default:
      return null;
  }
}

/** The key `/` leads to the filter or the search of the page. */
function focusSearch(event: KeyboardEvent) {
  if (event.key !== "/" || document.activeElement?.closest("input, select, textarea, dialog"))
    return;
  const search = document.querySelector<HTMLElement>("input[type=search]");
  if (!search) return;
  event.preventDefault();
  search.focus();
}
