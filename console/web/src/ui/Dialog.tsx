// Modal dialogs, and the buttons that open them. An open dialog lives outside of its page and keeps
// the properties that it was opened with, so that polling cannot change what it acts on.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { reloadAll } from "../api/resource";
import { useSession } from "../api/session";
import { Store, useStore } from "../lib/store";
import { useSubmit } from "./form";
import { Notice } from "./states";
import { toast } from "./Toast";

const opened = new Store<ComponentChildren>(null);
export const close = () => opened.set(null);

export function DialogHost() {
  useLayoutEffect(() => close, []);
  return <>{useStore(opened)}</>;
}

interface ActionProps {
  label: string;
  kind?: "primary" | "danger";
  /** Why the action is not possible. The button then says so, also to a finger or a keyboard. */
  denied?: string;
  /** It works in a read-only console too. */
  onlyReads?: boolean;
  dialog: ComponentChildren;
}

export function Action({ label, kind, denied: byCaller, onlyReads, dialog }: ActionProps) {
  const denied = useSession().read_only && !onlyReads ? "This console is read-only." : byCaller;
  return (
    <button
      class={kind}
      aria-disabled={Boolean(denied)}
      title={denied}
      onClick={() => (denied ? toast(denied) : opened.set(dialog))}
    >
      {label}
    </button>
  );
}

interface DialogProps {
  title: string;
  wide?: boolean;
  children: ComponentChildren;
}

export function Dialog({ title, wide, onClose, children }: DialogProps & { onClose: () => void }) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>("input, select, textarea")?.focus();
    // `close` comes a frame later than `cancel`, but a browser may leave `cancel` out.
    const closed = () => dialog?.isConnected && onClose();
    for (const type of ["cancel", "close"]) dialog?.addEventListener(type, closed);
    // Closing returns the focus to the button that opened the dialog.
    return () => dialog?.close();
  }, []);
  return (
    <dialog ref={element} class={wide ? "wide" : undefined} aria-label={title}>
      <div class="dialog-header">
        <h2>{title}</h2>
        <button class="quiet" aria-label="Close" onClick={onClose}>
          ×
        </button>
      </div>
      {children}
    </dialog>
  );
}

interface FormProps extends DialogProps {
  /** What stands above the form, such as the form of an earlier step. */
  before?: ComponentChildren;
  submit: string;
  danger?: boolean;
  disabled?: boolean;
  /** What an error of the action is about. The error goes when this changes. */
  question?: unknown;
  /** Returns a sentence about what it has done. */
  action: () => Promise<string>;
}

export function FormDialog({
  before,
  submit,
  danger,
  disabled,
  question,
  action,
  children,
  ...dialog
}: FormProps) {
  const { isBusy, error, onSubmit } = useSubmit(async () => {
    // The dialog may be closed, and another one opened, before the answer comes.
    const own = opened.value;
    const done = await action().catch((error: Error) => {
      if (opened.value === own) throw error;
      return error.message;
    });
    if (opened.value === own) close();
    toast(done);
    reloadAll();
  }, question);
  return (
    <Dialog {...dialog} onClose={close}>
      {before}
      <form class="stack" onSubmit={onSubmit}>
        {children}
        {error && <Notice tone="critical" text={error} />}
        <div class="dialog-buttons">
          <button type="button" onClick={close}>
            {isBusy ? "Close" : "Cancel"}
          </button>
          <button
            class={danger ? "primary danger" : "primary"}
            disabled={disabled}
            aria-disabled={isBusy}
          >
            {isBusy && <span class="spinner" />}
            {submit}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
