// Labelled fields, their values, and the state of a form while it is sent.
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";

interface FieldProps {
  label: string;
  hint?: string;
  value: string;
  onValue: (value: string) => void;
}

interface InputProps extends FieldProps {
  type?: "text" | "search" | "number" | "password" | "datetime-local";
  required?: boolean;
  min?: number;
  max?: number;
  step?: number | "any";
  pattern?: string;
  placeholder?: string;
  autocomplete?: string;
  list?: string;
}

/** Returns the values, a function that binds a field to one of them, and their setter. */
export function useFields<T extends { [K in keyof T]: string }>(initial: T) {
  const [values, setValues] = useState(initial);
  const field = (name: keyof T) => ({
    value: values[name] as string,
    onValue: (value: string) => setValues((old) => ({ ...old, [name]: value })),
  });
  return [values, field, setValues] as const;
}

/**
 * Runs `action` when the form is submitted, once at a time, and keeps the message of its error.
 * If the error is about a `question`, it goes when that changes.
 */
export function useSubmit(action: () => Promise<void>, question?: unknown) {
  const [state, setState] = useState<{ isBusy: boolean; error?: string; question?: unknown }>({
    isBusy: false,
  });
  async function onSubmit(event: Event) {
    event.preventDefault();
    if (state.isBusy) return;
    setState({ isBusy: true });
    try {
      await action();
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error: (error as Error).message, question });
    }
  }
  const error = state.question === question ? state.error : undefined;
  return { isBusy: state.isBusy, error, onSubmit };
}

export function Input({ label, hint, value, onValue, type, ...attributes }: InputProps) {
  // Preact's types have one variant of `input` for each type, and none for a union of them.
  return useField({ label, hint, value, onValue }, (shared) => (
    <input
      type={type as "text"}
      autocomplete="off"
      autocapitalize="off"
      spellcheck={false}
      {...attributes}
      {...shared}
    />
  ));
}

export function TextArea({ rows = 3, ...field }: FieldProps & { rows?: number }) {
  return useField(field, (shared) => (
    <textarea rows={rows} autocapitalize="off" spellcheck={false} {...shared} />
  ));
}

/** `options` is a list of values, or the label of each value. */
export function Select({
  options,
  ...field
}: FieldProps & { options: string[] | Record<string, string> }) {
  const entries = Array.isArray(options)
    ? options.map((name) => [name, name])
    : Object.entries(options);
  return useField(field, (shared) => (
    <select {...shared}>
      {entries.map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
    </select>
  ));
}

interface Shared {
  id: string;
  value: string;
  "aria-describedby"?: string;
  onInput: (event: { currentTarget: { value: string } }) => void;
}

function useField(
  { label, hint, value, onValue }: FieldProps,
  control: (shared: Shared) => ComponentChildren,
) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {control({
        id,
        value,
        "aria-describedby": hint && `${id}-hint`,
        onInput: (event) => onValue(event.currentTarget.value),
      })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}
