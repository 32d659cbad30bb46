// The types of console/openapi.yaml. `npm run generate` writes the file that is exported here.
export type * from "./schema.generated";
export type { Record as TopicRecord } from "./schema.generated";
