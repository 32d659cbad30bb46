// The operations of clients.py with franz-go's pkg/sr. It leaves the formats to hamba/avro and Google's Protobuf, which use only
// what the registry returns.
package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type request struct {
	Operation, URL, Login, Topic, Subject, Schema, Name, Dependency string

	Type  sr.SchemaType
	Level sr.CompatibilityLevel
	Value json.RawMessage
	Data  []byte
}

type order struct {
	ID    string `avro:"id" json:"id"`
	Price struct {
		Currency string `avro:"currency" json:"currency"`
		Cents    int    `avro:"cents" json:"cents"`
	} `avro:"price" json:"price"`
}

var (
	ctx    = context.Background()
	header sr.ConfluentHeader
)

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for input.More() {
		var r request
		check(input.Decode(&r))
		check(output.Encode(respond(r)))
	}
}

func respond(r request) (response map[string]any) {
	defer func() {
		if failure := recover(); failure != nil {
			response = map[string]any{"error": fmt.Sprint(failure)}
		}
	}()
	options := []sr.ClientOpt{sr.URLs(r.URL)}
	if user, password, found := strings.Cut(r.Login, ":"); found {
		options = append(options, sr.BasicAuth(user, password))
	}
	operations := map[string]func(*sr.Client, request) any{"write": write, "read": read, "evolve": evolve, "tour": tour}
	return map[string]any{"result": operations[r.Operation](must(sr.NewClient(options...)), r)}
}

func write(client *sr.Client, r request) any {
	dependency := must(client.CreateSchema(ctx, r.Name, sr.Schema{Type: r.Type, Schema: r.Dependency}))
	references := []sr.SchemaReference{{Name: r.Name, Subject: r.Name, Version: dependency.Version}}
	id := must(client.CreateSchema(ctx, r.Topic+"-value", sr.Schema{Type: r.Type, Schema: r.Schema, References: references})).ID
	payload, index := []byte(r.Value), []int(nil)
	switch r.Type {
	case sr.TypeAvro:
		var value order
		check(json.Unmarshal(r.Value, &value))
		payload = must(avro.Marshal(avroSchema(client, id), value))
	case sr.TypeProtobuf:
		message := newMessage(client, id, 0)
		check(protojson.Unmarshal(r.Value, message))
		payload, index = must(proto.Marshal(message)), []int{0}
	}
	return append(must(header.AppendEncode(nil, id, index)), payload...)
}

func read(client *sr.Client, r request) any {
	id, payload, err := header.DecodeID(r.Data)
	check(err)
	switch must(client.SchemaByID(ctx, id)).Type {
	case sr.TypeAvro:
		var value order
		check(avro.Unmarshal(avroSchema(client, id), payload, &value))
		return value
	case sr.TypeProtobuf:
		index, payload, err := header.DecodeIndex(payload, 1)
		check(err)
		message := newMessage(client, id, index[0])
		check(proto.Unmarshal(payload, message))
		return json.RawMessage(must(protojson.Marshal(message)))
	}
	return json.RawMessage(payload)
}

// files returns the texts of a schema's references, and then its own.
func files(ctx context.Context, client *sr.Client, id int) (names, texts []string) {
	schema := must(client.SchemaByID(ctx, id))
	for _, it := range schema.References {
		names, texts = append(names, it.Name), append(texts, must(client.SchemaByVersion(ctx, it.Subject, it.Version)).Schema.Schema)
	}
	return append(names, "main"), append(texts, schema.Schema)
}

func avroSchema(client *sr.Client, id int) (schema avro.Schema) {
	var cache avro.SchemaCache
	_, texts := files(ctx, client, id)
	for _, text := range texts {
		schema = must(avro.ParseWithCache(text, "", &cache))
	}
	return schema
}

func newMessage(client *sr.Client, id, index int) proto.Message {
	var set descriptorpb.FileDescriptorSet
	names, texts := files(sr.WithParams(ctx, sr.Format("serialized")), client, id)
	for at, text := range texts {
		var file descriptorpb.FileDescriptorProto
		check(proto.Unmarshal(must(base64.StdEncoding.DecodeString(text)), &file))
		file.Name = &names[at]
		set.File = append(set.File, &file)
	}
	return dynamicpb.NewMessage(must(must(protodesc.NewFiles(&set)).FindFileByPath("main")).Messages().Get(index))
}

func evolve(client *sr.Client, r request) any {
	check(client.SetCompatibility(ctx, sr.SetCompatibility{Level: r.Level}, r.Subject)[0].Err)
	equal("the level", client.Compatibility(ctx, r.Subject)[0].Level, r.Level)
	schema := sr.Schema{Type: r.Type, Schema: r.Schema}
	const allVersions = -2
	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), r.Subject, allVersions, schema))
	equal("no messages", len(verdict.Messages) == 0, verdict.Is)
	if _, err := client.CreateSchema(ctx, r.Subject, schema); verdict.Is {
		check(err)
	} else {
		refused(err, sr.ErrIncompatibleSchema)
	}
	return verdict.Is
}

func tour(client *sr.Client, r request) any {
	subject, text := r.Subject, `{"type":"fixed","name":"GoTour","size":1}`
	first := must(client.CreateSchema(ctx, subject, sr.Schema{Schema: text}))
	equal("the lookup", must(client.LookupSchema(ctx, subject, sr.Schema{Schema: text})).ID, first.ID)
	equal("the text by id", must(client.SchemaTextByID(ctx, first.ID)), text)
	equal("the text by version", must(client.SchemaTextByVersion(ctx, subject, -1)), text)
	equal("the text by GUID", must(client.SchemaByGUID(ctx, first.GUID)).Schema.Schema, text)
	equal("the subjects of the id", must(client.SubjectsByID(ctx, first.ID)), []string{subject})
	equal("the schemas of the subject", len(must(client.Schemas(ctx, subject))), 1)
	equal("all schemas", len(must(client.AllSchemas(sr.WithParams(ctx, sr.SubjectPrefix(subject))))), 1)
	equal("the types", len(must(client.SupportedTypes(ctx))), 3)

	inContext := sr.InContext(ctx, ".go")
	check(client.SetMode(inContext, sr.ModeImport, subject)[0].Err)
	imported := must(client.CreateSchemaWithIDAndVersion(inContext, subject, sr.Schema{Schema: `"long"`}, first.ID, 7))
	equal("the import", []int{imported.ID, imported.Version}, []int{first.ID, 7})
	equal("the id in the context", must(client.SchemaByID(inContext, first.ID)).Schema, `"long"`)
	equal("the id outside", must(client.SchemaByID(ctx, first.ID)).Schema, text)
	equal("the mode", client.Mode(inContext, subject)[0].Mode, sr.ModeImport)
	check(client.ResetMode(inContext, subject)[0].Err)

	check(client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)[0].Err)
	check(client.ResetCompatibility(ctx, subject)[0].Err)
	refused(client.Compatibility(ctx, subject)[0].Err, sr.ErrSubjectLevelCompatibilityNotConfigured)
	check(client.DeleteSchema(ctx, subject, 1, sr.SoftDelete))
	equal("the deleted versions", must(client.DeleteSubject(ctx, subject, sr.HardDelete)), []int{1})
	_, err := client.SubjectVersions(ctx, subject)
	refused(err, sr.ErrSubjectNotFound)
	return true
}

func refused(err error, expected *sr.Error) {
	var response *sr.ResponseError
	if !errors.As(err, &response) || response.SchemaError() != expected {
		panic(fmt.Sprintf("%v instead of %v", err, expected))
	}
}

func equal[T any](what string, found, expected T) {
	if fmt.Sprint(found) != fmt.Sprint(expected) {
		panic(fmt.Sprintf("%s: %v instead of %v", what, found, expected))
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
