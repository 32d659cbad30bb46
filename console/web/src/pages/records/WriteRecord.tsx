// The dialog that writes one record. It never repeats a request, which could store it twice.
import { request, type ApiError } from "../../api/client";
import type { Content, NewData, Topic } from "../../api/types";
import { optionalNumber, pairs } from "../../lib/parse";
import { Store } from "../../lib/store";
import { FormDialog } from "../../ui/Dialog";
import { Input, Select, TextArea, useFields } from "../../ui/form";

type Encoding = NewData["encoding"] | "schema" | "null";
const ENCODINGS = { text: "Text", schema: "JSON with a schema", hex: "Hex", base64: "Base64" };
const SUBJECT_HINT = "The JSON is encoded with its latest version.";

/** Counts the writes, so that a list of the newest records can show them. */
export const recordsWritten = new Store(0);

export function WriteRecord({ topic }: { topic: Topic }) {
  const { key: keyRule, value: valueRule } = topic.validated;
  const [values, field] = useFields({
    key: "",
    keyAs: (keyRule ? "schema" : "text") as Encoding,
    keySubject: keyRule ? (keyRule.subject ?? "") : `${topic.name}-key`,
    value: "",
    valueAs: (valueRule ? "schema" : "text") as Encoding,
    valueSubject: valueRule ? (valueRule.subject ?? "") : `${topic.name}-value`,
    headers: "",
    partition: "",
  });
  const encodesKey = values.keyAs === "schema" && values.key !== "";
  const encodesValue = values.valueAs === "schema";
  async function write() {
    const record = {
      key: values.key === "" ? null : content(values.keyAs, values.key),
      value: content(values.valueAs, values.value),
      headers: pairs(values.headers).map(([key, value]) => ({ key, value })),
      partition: optionalNumber(values.partition),
    };
    const { results } = await request("post", "/topics/{name}/records", {
      name: topic.name,
      query: {
        key_subject: encodesKey ? values.keySubject : undefined,
        value_subject: encodesValue ? values.valueSubject : undefined,
      },
      body: { records: [record] },
    }).catch(explain);
    recordsWritten.set(recordsWritten.value + 1);
    return `Wrote offset ${results[0]?.offset} of partition ${results[0]?.partition}.`;
  }
  return (
    <FormDialog title="Write a record" submit="Write" action={write}>
      <Input label="Key" placeholder="None" {...field("key")} />
      {values.valueAs !== "null" && <TextArea label="Value" rows={5} {...field("value")} />}
      <div class="fields">
        <Select label="Key as" options={ENCODINGS} {...field("keyAs")} />
        <Select
          label="Value as"
          options={{ ...ENCODINGS, null: "Null (tombstone)" }}
          {...field("valueAs")}
        />
        <Input
          label="Partition"
          type="number"
          min={0}
          max={topic.partitions - 1}
          placeholder="By key"
          {...field("partition")}
        />
      </div>
      {encodesKey && (
        <Input label="Subject of the key" required hint={SUBJECT_HINT} {...field("keySubject")} />
      )}
      {encodesValue && (
        <Input
          label="Subject of the value"
          required
          hint={SUBJECT_HINT}
          {...field("valueSubject")}
        />
      )}
      <TextArea
        label="Headers"
        rows={2}
        hint="One NAME=VALUE on each line."
        {...field("headers")}
      />
    </FormDialog>
  );
}

function content(encoding: Encoding, text: string): Content {
  if (encoding === "null") return null;
  if (encoding === "text" || encoding === "schema") return text;
  return { encoding, data: text.replace(/\s/g, "") };
}

function explain(error: ApiError): never {
  if (error.body.results?.[0]?.outcome !== "unknown") throw error;
  throw new Error(`${error.message} The record may be stored, so look before you write it again.`);
}
