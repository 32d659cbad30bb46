// The operations of clients.py with a JavaScript client: `node main.js confluent` or `node main.js kafkajs`.
const assert = require("node:assert/strict");
const readline = require("node:readline");

function confluent() {
  const sr = require("@confluentinc/schemaregistry");
  const protobuf = require("@bufbuild/protobuf");
  const { FileDescriptorProtoSchema, FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
  const serdes = {
    AVRO: [sr.AvroSerializer, sr.AvroDeserializer],
    JSON: [sr.JsonSerializer, sr.JsonDeserializer],
    PROTOBUF: [sr.ProtobufSerializer, sr.ProtobufDeserializer],
  };
  const compiled = (descriptors) => {
    const file = descriptors.map((it) => protobuf.fromBinary(FileDescriptorProtoSchema, Buffer.from(it, "base64")));
    return protobuf.createFileRegistry(protobuf.create(FileDescriptorSetSchema, { file }));
  };
  return {
    connect: ({ url, login }) =>
      new sr.SchemaRegistryClient({
        baseURLs: [url],
        basicAuthCredentials: login ? { credentialsSource: "USER_INFO", userInfo: login } : undefined,
      }),

    async write(client, { topic, type, schema, name, dependency, descriptors, value }) {
      let options = { useLatestVersion: true, validate: true };
      if (type === "PROTOBUF") {
        options = { autoRegisterSchemas: true, registry: protobuf.createMutableRegistry(compiled(descriptors)) };
        value = protobuf.fromJson(options.registry.getMessage("shop.Order"), value);
      } else {
        const { version } = await client.registerFullResponse(name, { schemaType: type, schema: dependency });
        await client.register(`${topic}-value`, { schemaType: type, schema, references: [{ name, subject: name, version }] });
      }
      return (await new serdes[type][0](client, sr.SerdeType.VALUE, options).serialize(topic, value)).toString("base64");
    },

    async read(client, { topic, type, descriptors, data }) {
      const value = await new serdes[type][1](client, sr.SerdeType.VALUE, { validate: true }).deserialize(topic, Buffer.from(data, "base64"));
      return type === "PROTOBUF" ? protobuf.toJson(compiled(descriptors).getMessage(value.$typeName), value) : value;
    },

    async evolve(client, { subject, type, schema, level }) {
      await client.updateCompatibility(subject, level);
      assert.equal(await client.getCompatibility(subject), level);
      return isAccepted(client.register(subject, { schemaType: type, schema }), (error) => error.errorCode);
    },

    async tour(client, request) {
      const { subject } = request;
      const info = { schema: '{"type":"fixed","name":"Tour","size":1}', metadata: { properties: { owner: "shop" } } };
      const { id, guid } = await this.connect(request).registerFullResponse(subject, info);
      assert.equal(await client.getId(subject, info), id);
      assert.equal(await client.getVersion(subject, info), 1);
      assert.equal((await client.getByGuid(guid)).schema, info.schema);
      assert.equal((await client.getLatestWithMetadata(subject, { owner: "shop" })).id, id);
      assert.deepEqual(await client.getAllVersions(subject), [1]);
      assert.ok((await client.getAllSubjects()).includes(subject));
      assert.equal(await client.testSubjectCompatibility(subject, info), true);
      assert.equal(await client.testCompatibility(subject, 1, { schema: '"int"' }), false);
      assert.equal(await client.getDefaultCompatibility(), "BACKWARD");
      await client.updateConfig(subject, { normalize: true });
      assert.equal((await client.getConfig(subject)).normalize, true);
      assert.equal(await client.deleteSubjectVersion(subject, 1), 1);
      assert.deepEqual(await client.deleteSubject(subject, true), [1]);
      await assert.rejects(client.getAllVersions(subject), { errorCode: 40401 });
      return true;
    },
  };
}

function kafkajs() {
  const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
  return {
    connect({ url, login }) {
      const [username, password] = login.split(":");
      return new SchemaRegistry({ host: url, auth: login ? { username, password } : undefined });
    },

    async write(client, { topic, type, schema, name, dependency, value }) {
      const { version } = await client.register({ type, schema: dependency }, { subject: name });
      const { id } = await client.register({ type, schema, references: [{ name, subject: name, version }] }, { subject: `${topic}-value` });
      return (await client.encode(id, value)).toString("base64");
    },

    read: (client, { data }) => client.decode(Buffer.from(data, "base64")),

    async evolve(client, { subject, type, schema, level }) {
      await client.api.Subject.updateConfig({ subject, body: { compatibility: level } });
      return isAccepted(client.register({ type, schema }, { subject, compatibility: level }), (error) => error.status);
    },

    async tour(client, { subject }) {
      const schema = { type: "AVRO", schema: '{"type":"record","name":"Tour","namespace":"shop","fields":[]}' };
      const { id } = await client.register(schema, { subject, compatibility: "FULL" });
      assert.equal(await client.getLatestSchemaId(subject), id);
      assert.equal(await client.getRegistryId(subject, 1), id);
      assert.equal(await client.getRegistryIdBySchema(subject, schema), id);
      await assert.rejects(client.register(schema, { subject }), /BACKWARD != FULL/);
      await assert.rejects(client.getRegistryIdBySchema(subject, { type: "AVRO", schema: '"int"' }), /Schema not found/);
      return true;
    },
  };
}

async function isAccepted(registration, codeOf) {
  try {
    return Boolean(await registration);
  } catch (error) {
    if (codeOf(error) === 409) return false;
    throw error;
  }
}

async function main() {
  const operations = { confluent, kafkajs }[process.argv[2]]();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    try {
      console.log(JSON.stringify({ result: await operations[request.operation](operations.connect(request), request) }));
    } catch (error) {
      console.log(JSON.stringify({ error: error.stack ?? String(error) }));
    }
  }
  process.exit(0);
}

main();
