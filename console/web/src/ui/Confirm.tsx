// The dialog before something is destroyed. It asks for the name.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { visible } from "../lib/content";
import { FormDialog } from "./Dialog";
import { Input } from "./form";
import { Text } from "./Text";

interface Props {
  title: string;
  name: string;
  action: () => Promise<string>;
  /** The consequences. */
  children: ComponentChildren;
}

export function Confirm({ title, name, action, children }: Props) {
  const [typed, setTyped] = useState("");
  // Nobody can type a control character, so the name also counts as it is shown.
  const shown = visible(name) || "empty";
  return (
    <FormDialog
      title={title}
      submit={title}
      danger
      disabled={visible(typed) !== shown}
      action={action}
    >
      <p>{children}</p>
      <pre>
        <Text of={name} />
      </pre>
      <Input label="Type this name to confirm" value={typed} onValue={setTyped} />
    </FormDialog>
  );
}
