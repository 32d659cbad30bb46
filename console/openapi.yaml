openapi: 3.1.0
info:
  title: Chronik
  version: '1'
  description: Any node answers for the whole cluster. Bodies are JSON of at most 4 MiB. Later releases may add fields to answers.
  license: {name: Apache-2.0, identifier: Apache-2.0}
servers:
- {url: /api/v1}
security:
- {}
- {password: []}
- {token: []}
paths:
  /session:
    get:
      operationId: session
      summary: Says who the caller is, and how to sign in.
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Session'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: signIn
      summary: Signs in, and sets a cookie.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/SignIn'}}}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Session'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: signOut
      summary: Signs out.
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /waiting:
    get:
      operationId: waiting
      summary: Says what this node waits for. The status is 409 once it serves.
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Waiting'}}}
        default: {$ref: '#/components/responses/Error'}
  /cluster:
    get:
      operationId: cluster
      summary: Describes health, nodes, moves and backup. Needs Describe on the cluster.
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Cluster'}}}
        default: {$ref: '#/components/responses/Error'}
  /cluster/traffic:
    get:
      operationId: traffic
      summary: Gives throughput and latency over time. Needs Describe on the cluster.
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Traffic'}}}
        default: {$ref: '#/components/responses/Error'}
  /cluster/clients:
    get:
      operationId: clients
      summary: Lists the ten users and client ids that load the cluster most. Needs Describe on the cluster.
      responses:
        '200':
          description: Their rates over the last 10 to 20 seconds.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientLoads'}}}
        default: {$ref: '#/components/responses/Error'}
  /cluster/client-metrics:
    get:
      operationId: clientMetrics
      summary: Sums up the metrics that clients push, for at most 200 users and client ids. Needs Describe on the cluster.
      responses:
        '200':
          description: The values of their last pushes.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientReports'}}}
        default: {$ref: '#/components/responses/Error'}
  /nodes/{name}/stop:
    get:
      operationId: checkStop
      summary: Asks the controller whether the node with this id may stop now. Needs Describe on the cluster.
      parameters:
      - {$ref: '#/components/parameters/name'}
      responses:
        '200':
          description: The decision.
          content: {application/json: {schema: {$ref: '#/components/schemas/StopDecision'}}}
        default: {$ref: '#/components/responses/Error'}
  /nodes/{name}/maintenance:
    put:
      operationId: beginMaintenance
      summary: Allows the node to stop and keeps leaderships off it, unless it should wait. Needs Alter on the cluster.
      parameters:
      - {$ref: '#/components/parameters/name'}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: endMaintenance
      summary: Ends the maintenance of the node, and its permission to stop. Needs Alter on the cluster.
      parameters:
      - {$ref: '#/components/parameters/name'}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /topics:
    get:
      operationId: topics
      summary: Lists topics.
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      - {name: sort, in: query, schema: {type: string, enum: [name, size, partitions, bytes_in, bytes_out, problems]}, description: 'Names ascend, and all
          else descends.'}
      - {name: internal, in: query, schema: {type: boolean}, description: Whether internal topics are listed too.}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Topics'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: createTopic
      summary: Creates a topic.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewTopic'}}}
      responses:
        '201':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/CreatedTopic'}}}
        default: {$ref: '#/components/responses/Error'}
  /topics/{name}:
    get:
      operationId: topic
      summary: Describes a topic.
      parameters:
      - {$ref: '#/components/parameters/name'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Topic'}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      operationId: changeTopic
      summary: Changes settings, or adds partitions.
      parameters:
      - {$ref: '#/components/parameters/name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/TopicChange'}}}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteTopic
      summary: Deletes a topic.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/confirm'}
      - {name: id, in: query, schema: {type: string}, description: Deletes it only if it still has this id.}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /topics/{name}/preview:
    post:
      operationId: previewTopicChange
      summary: Checks a change of a topic, and counts the records that it would delete. It changes nothing.
      parameters:
      - {$ref: '#/components/parameters/name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/TopicChange'}}}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/TopicPreview'}}}
        default: {$ref: '#/components/responses/Error'}
  /topics/{name}/partitions:
    get:
      operationId: partitions
      summary: Lists the partitions of a topic.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Partitions'}}}
        default: {$ref: '#/components/responses/Error'}
  /topics/{name}/violations:
    get:
      operationId: violations
      summary: Lists the clients whose records have violated the topic's schema rules, or could not be checked.
      parameters:
      - {$ref: '#/components/parameters/name'}
      responses:
        '200':
          description: The sums of all nodes, since each has started. A client is dropped after a day without violations.
          content: {application/json: {schema: {$ref: '#/components/schemas/Violations'}}}
        default: {$ref: '#/components/responses/Error'}
  /topics/{name}/records:
    get:
      operationId: records
      summary: Reads or searches records.
      description: One request scans at most about 16 MiB or one second, and returns at most about 4 MiB. To read on, to search on or to follow the topic,
        repeat it with the cursor of the answer. To page backwards, repeat it with the before of the answer. A cursor has all that a request needs, so any node accepts it.
        An answer without max_field_bytes is also an export. POST on this path and `chronik-server produce --input json` read it back unchanged.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {name: from, in: query, schema: {type: string, enum: [newest, oldest, end, offset, time, group]}, description: 'Where to begin. The default is newest,
          which gives the last records or matches, and a cursor at the end. The default of a search is oldest.'}
      - {name: offset, in: query, schema: {type: integer}, description: 'With from=offset, for each partition. One that has not reached it yet gives no
          record before it.'}
      - {name: time_ms, in: query, schema: {type: integer}, description: With from=time.}
      - {name: time, in: query, schema: {type: string}, description: 'With from=time, instead of time_ms: a time as the command line takes it, such as
          2026-03-01T14:30 (UTC unless it has a zone) or 15m (ago).'}
      - {name: group, in: query, schema: {type: string}, description: 'With from=group: at the offsets of this group, or else at the oldest record.'}
      - {name: partitions, in: query, schema: {type: string}, description: 'One partition or a range, such as 3 or 0-499. The default is all. A request
          reads at most 500.'}
      - {name: cursor, in: query, schema: {type: string}, description: 'From an earlier answer. It excludes all parameters above. Added partitions, and a
          topic that was created again, are read from their start. The status is 409 if it lacks the end of a partition that from=newest could not read.'}
      - {name: before, in: query, schema: {type: string}, description: 'From an earlier answer: reads the newest records or matches before these offsets.
          The offset -1 is the end of a partition. It excludes all parameters above, wait_ms and max_lag. The status is 409 if the topic was created again.'}
      - {name: max_lag, in: query, schema: {type: integer, minimum: 1}, description: 'If more offsets than this are left to read forwards, the partitions
          that lag most skip ahead, but each keeps at least one offset. By default nothing is skipped.'}
      - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 50}}
      - {name: wait_ms, in: query, schema: {type: integer, minimum: 0, maximum: 10000, default: 0}, description: How long to wait if there is no record
          yet.}
      - {name: search, in: query, schema: {type: string}, description: 'Only records that contain this text, of at most 1,024 bytes. Case is ignored in
          every script. Text that JSON has written with \u escapes is found too, and so is text in decoded keys and values.'}
      - {name: search_in, in: query, schema: {type: string, enum: [both, key, value, headers, all, exact_key, exact_key_hex]}, description: 'The default is both: key and value.
          The names and values of headers are searched with headers and all. With exact_key, the whole key must equal search, in its case too, as bytes or
          as decoded JSON. exact_key_hex takes the bytes as hex digits.'}
      - {name: isolation, in: query, schema: {type: string, enum: [read_committed, read_uncommitted]}, description: The default is read_committed.}
      - {name: max_field_bytes, in: query, schema: {type: integer}, description: 'Cuts longer keys, values, headers and decoded JSON. By default they are whole.'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Records'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: produce
      summary: Writes records with acks=all. The status is 200 only if all are written.
      description: With NewRecords, the records of each partition form one atomic batch. The body may also be any sequence of answers of GET, single records,
        and lines of `chronik-server consume --output json` or `kcat -J`, with at most 1,000 records in all. Those are written in batches of about 512 KiB,
        and a partition stops at its first batch that fails. A record that is truncated or has headers_incomplete is rejected, and nothing is written.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {name: ignore_partitions, in: query, schema: {type: boolean, default: false}, description: 'Chooses partitions by key, whichever the records name.'}
      - {name: key_subject, in: query, schema: {type: string}, description: 'Reads each key that is not null as JSON, and encodes it with the latest schema of this subject.
          A Protobuf schema uses its first message, unless the topic''s subject name strategy names one.'}
      - {name: value_subject, in: query, schema: {type: string}, description: The same for each value.}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/NewRecords'}}
          application/x-ndjson: {schema: {type: string, description: Printed records or answers. The server tells the forms apart by their content.}}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/WrittenRecords'}}}
        default: {$ref: '#/components/responses/Error'}
  /subjects:
    get:
      operationId: subjects
      summary: Lists the subjects of the schema registry. The status is 409 if this node has none.
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Subjects'}}}
        default: {$ref: '#/components/responses/Error'}
  /subjects/{name}:
    get:
      operationId: subject
      summary: Describes a subject, with one of its versions.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {name: version, in: query, schema: {type: integer, minimum: 1}, description: The default is the latest.}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Subject'}}}
        default: {$ref: '#/components/responses/Error'}
  /groups:
    get:
      operationId: groups
      summary: Lists consumer groups.
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      - {$ref: '#/components/parameters/filter_in'}
      - {name: sort, in: query, schema: {type: string, enum: [name, lag_records, lag_seconds, members]}, description: 'Names ascend, and all else descends.'}
      - {name: topic, in: query, schema: {type: string}, description: Only groups with offsets in this topic.}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Groups'}}}
        default: {$ref: '#/components/responses/Error'}
  /groups/{name}:
    get:
      operationId: group
      summary: Describes a group, with its lag over time and its last rebalances.
      parameters:
      - {$ref: '#/components/parameters/name'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Group'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteGroup
      summary: Deletes a group without members.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/confirm'}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /groups/{name}/members:
    get:
      operationId: members
      summary: Lists the members of a group.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Members'}}}
        default: {$ref: '#/components/responses/Error'}
  /groups/{name}/offsets:
    get:
      operationId: offsets
      summary: Lists the offsets of a group, the largest lag first.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/GroupOffsets'}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: commit
      summary: Commits offsets of a group without members.
      parameters:
      - {$ref: '#/components/parameters/name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewOffsets'}}}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /groups/{name}/offsets/preview:
    post:
      operationId: previewReset
      summary: Computes the offsets of a reset, and changes nothing.
      parameters:
      - {$ref: '#/components/parameters/name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Reset'}}}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResetPreview'}}}
        default: {$ref: '#/components/responses/Error'}
  /transactions:
    get:
      operationId: transactions
      summary: 'Lists open transactions: those that hang, and then the oldest. The filter searches their ids and their topics.'
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Transactions'}}}
        default: {$ref: '#/components/responses/Error'}
  /transactions/{name}:
    delete:
      operationId: abortTransaction
      summary: Aborts an ongoing transaction, as its timeout would.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/confirm'}
      - {name: started_ms, in: query, schema: {type: integer}, description: 'From the list. Aborts only this transaction, and no later one of the id.'}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /diagnosis:
    get:
      operationId: diagnose
      summary: Says why a user, a client id or a group is in trouble. It needs Describe on the cluster.
      description: A client must match all parameters that are given, and one is required. A name that the caller may not describe is null.
      parameters:
      - {name: user, in: query, schema: {type: string}}
      - {name: client_id, in: query, schema: {type: string}}
      - {name: group, in: query, schema: {type: string}, description: It need not exist.}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Diagnosis'}}}
        default: {$ref: '#/components/responses/Error'}
  /users:
    get:
      operationId: users
      summary: Lists the users with a password.
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Users'}}}
        default: {$ref: '#/components/responses/Error'}
  /users/{name}:
    put:
      operationId: setPassword
      summary: Creates a user, or replaces its password.
      parameters:
      - {$ref: '#/components/parameters/name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Password'}}}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteUser
      summary: Deletes a user. Its ACLs and quotas stay.
      parameters:
      - {$ref: '#/components/parameters/name'}
      - {$ref: '#/components/parameters/confirm'}
      - {name: force, in: query, schema: {type: boolean, default: false}, description: Also deletes the last super user that has a password.}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /acls:
    get:
      operationId: acls
      summary: Lists ACLs. The status is 409 if they are not enabled.
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      - {$ref: '#/components/parameters/filter_in'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Acls'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: createAcl
      summary: Creates an ACL, unless it could never apply.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Acl'}}}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /acls/delete:
    post:
      operationId: deleteAcl
      summary: Deletes exactly this ACL.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Acl'}}}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
  /acls/explain:
    get:
      operationId: explainAccess
      summary: Says why a user may or may not perform an operation. It needs Describe on the cluster.
      parameters:
      - {name: user, in: query, required: true, schema: {type: string}}
      - {name: operation, in: query, required: true, schema: {type: string}, description: 'As in an ACL, but not All.'}
      - {name: resource_type, in: query, required: true, schema: {type: string}, description: As in an ACL.}
      - {name: resource_name, in: query, schema: {type: string}, description: The cluster needs none.}
      - {name: host, in: query, schema: {type: string}, description: 'The address of the client. Without it, depends_on_host says whether it matters.'}
      - {name: groups, in: query, schema: {type: string}, description: 'The groups in an OAuth token, separated by commas.'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Explanation'}}}
        default: {$ref: '#/components/responses/Error'}
  /quotas:
    get:
      operationId: quotas
      summary: Lists quotas.
      parameters:
      - {$ref: '#/components/parameters/page'}
      - {$ref: '#/components/parameters/per_page'}
      - {$ref: '#/components/parameters/filter'}
      responses:
        '200':
          description: The answer.
          content: {application/json: {schema: {$ref: '#/components/schemas/Quotas'}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      operationId: changeQuota
      summary: Sets or removes quotas of an entity.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/QuotaChange'}}}
      responses:
        '204': {description: It is done.}
        default: {$ref: '#/components/responses/Error'}
components:
  securitySchemes:
    password: {type: http, scheme: basic}
    token: {type: http, scheme: bearer}
  parameters:
    name: {name: name, in: path, required: true, schema: {type: string}, description: 'Percent-encoded. No path can hold an empty name, one dot or two dots:
        write an unencoded = before these three.'}
    page: {name: page, in: query, schema: {type: integer}, description: Pages count from 1.}
    per_page: {name: per_page, in: query, schema: {type: integer, minimum: 1, maximum: 500, default: 50}}
    filter: {name: filter, in: query, schema: {type: string}, description: 'Only items whose name contains this text, in any case.'}
    filter_in: {name: filter_in, in: query, schema: {type: string, enum: [name, all]}, description: 'With all, the filter also searches the topics of a group, and the host of an ACL.'}
    confirm: {name: confirm, in: query, required: true, schema: {type: string}, description: The name once more.}
  responses:
    Error:
      description: 400 is a mistake in the request, 401 asks to sign in, 403 is a denial, 404 an unknown name, 409 a conflict with the present state, and
        413 too large. After 429 (a quota) and 503, try again later.
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
  schemas:
    Error:
      type: object
      required: [error, message]
      properties:
        error: {type: string, description: 'Kafka''s name of the error, or a name in the same style.'}
        message: {type: string, description: 'What has failed, and what to do.'}
        results: {type: array, items: {$ref: '#/components/schemas/Written'}, description: 'Only for a write of records that has begun: what became of each
            one.'}
    Session:
      type: object
      required: [state, node_id, cluster_id, version, sign_in, principal, acls, operations, read_only]
      properties:
        state: {type: string, enum: [serving, waiting], description: 'While a node waits, it answers only /session and /waiting.'}
        node_id: {type: integer}
        cluster_id: {type: [string, 'null']}
        version: {type: string}
        sign_in: {type: array, items: {type: string}, description: 'The ways to sign in, of password, oauth and admin_token. Empty if nobody has to sign
            in.'}
        principal: {type: [string, 'null'], description: 'Null until the caller has signed in, and while the node waits.'}
        acls: {type: boolean, description: Whether ACLs are enabled.}
        operations: {type: array, items: {type: string}, description: 'What the caller may do with the cluster, of Create, Describe, Alter, DescribeConfigs
            and AlterConfigs.'}
        read_only: {type: boolean, description: 'Whether this node rejects every change with 403 and the error READ_ONLY, whatever the ACLs allow.'}
    SignIn:
      type: object
      properties:
        user: {type: string}
        password: {type: string}
        token: {type: string, description: 'An OAuth token, or the admin token.'}
    Waiting:
      type: object
      required: [reason, expected, peers, methods]
      properties:
        reason: {type: string, description: What the node waits for.}
        expected: {type: [integer, 'null'], description: 'How many nodes it expects, itself included.'}
        peers: {type: array, items: {$ref: '#/components/schemas/Peer'}}
        methods: {type: array, items: {$ref: '#/components/schemas/Method'}}
    Peer:
      type: object
      required: [node_id, address, found_by, answers, detail]
      properties:
        node_id: {type: [integer, 'null'], description: Null if nobody has answered at the address.}
        address: {type: [string, 'null']}
        found_by: {type: array, items: {type: string}, description: The methods of discovery that name it.}
        answers: {type: boolean}
        detail: {type: [string, 'null'], description: Why it does not count.}
    Method:
      type: object
      required: [name, addresses, problem]
      properties:
        name: {type: string}
        addresses: {type: integer}
        problem: {type: [string, 'null']}
    Cluster:
      type: object
      required: [cluster_id, controller_id, format_level, health, summary, problems, nodes, topics, partitions, without_leader, under_replicated, groups,
        moves, balancer, backup, notes]
      properties:
        cluster_id: {type: string}
        controller_id: {type: [integer, 'null']}
        format_level: {type: integer}
        health: {type: string, enum: [healthy, warning, critical]}
        summary: {type: string, description: The health in one sentence.}
        problems: {type: array, items: {$ref: '#/components/schemas/Problem'}, description: The critical ones come first.}
        nodes: {type: array, items: {$ref: '#/components/schemas/Node'}}
        topics: {type: integer}
        partitions: {type: integer}
        without_leader: {type: integer}
        under_replicated: {type: integer}
        groups: {type: integer}
        moves: {$ref: '#/components/schemas/Moves'}
        balancer: {$ref: '#/components/schemas/BalancerStatus'}
        backup: {oneOf: [{$ref: '#/components/schemas/Backup'}, {type: 'null'}], description: Null without an object store.}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Problem:
      type: object
      required: [severity, text, remedy, node_id]
      properties:
        severity: {type: string, enum: [warning, critical]}
        text: {type: string}
        remedy: {type: string, description: Commands and settings are between backticks.}
        node_id: {type: [integer, 'null']}
    Node:
      type: object
      description: What only the node itself knows is null or empty if it does not answer.
      required: [id, address, rack, state, maintenance, version, leaders, replicas, replicas_behind, records_behind, disk_size_bytes, disk_available_bytes, stored_bytes,
        shard_loads, bytes_in_per_second, bytes_out_per_second, produce_p99_ms]
      properties:
        id: {type: integer}
        address: {type: [string, 'null']}
        rack: {type: [string, 'null']}
        state: {type: string, enum: [up, lagging, down, leaving, standby]}
        maintenance: {type: boolean}
        version: {type: [string, 'null']}
        leaders: {type: integer}
        replicas: {type: integer}
        replicas_behind: {type: integer, description: Its replicas that are not in sync.}
        records_behind: {type: [integer, 'null'], description: 'What up to 2,000 of them lack.'}
        disk_size_bytes: {type: [integer, 'null'], description: Of the data folder with the least free space.}
        disk_available_bytes: {type: [integer, 'null']}
        stored_bytes: {type: [integer, 'null'], description: The size of its replicas.}
        shard_loads: {type: array, items: {type: number}, description: 'The share of a core that each shard uses, from 0 to 1.'}
        bytes_in_per_second: {type: [number, 'null']}
        bytes_out_per_second: {type: [number, 'null']}
        produce_p99_ms: {type: [number, 'null']}
    StopDecision:
      type: object
      required: [allowed, nodes, reasons, notes, expires_in_ms]
      properties:
        allowed: {type: boolean}
        nodes: {type: array, items: {type: integer}}
        reasons: {type: array, items: {type: string}, description: Why the node should wait.}
        notes: {type: array, items: {type: string}, description: What the stop interrupts whenever it happens.}
        expires_in_ms: {type: [integer, 'null']}
    Moves:
      type: object
      required: [partitions, bytes_left, bytes, items]
      properties:
        partitions: {type: integer}
        bytes_left: {type: integer}
        bytes: {type: integer, description: All that the new replicas need.}
        items: {type: array, items: {$ref: '#/components/schemas/Move'}, description: Up to 100.}
    Move:
      type: object
      required: [topic, partition, kind, from, to, bytes_left, bytes, waits_for]
      properties:
        topic: {type: string}
        partition: {type: integer}
        kind: {type: string, enum: [move, refill]}
        from: {type: array, items: {type: integer}}
        to: {type: array, items: {type: integer}}
        bytes_left: {type: integer}
        bytes: {type: integer}
        waits_for: {type: [string, 'null']}
    Backup:
      type: object
      required: [url, age_ms, interval_ms, bytes, behind_bytes, behind_partitions, problem, restore]
      properties:
        serves_clients: {type: boolean, description: False while the cluster waits for its bucket or a restore.}
        url: {type: string}
        age_ms: {type: [integer, 'null'], description: Of the last consistent point.}
        interval_ms: {type: integer}
        bytes: {type: integer, description: What the bucket has.}
        behind_bytes: {type: integer, description: What it lacks.}
        behind_partitions: {type: integer}
        problem: {type: [string, 'null']}
        restore: {oneOf: [{$ref: '#/components/schemas/Restore'}, {type: 'null'}]}
    Restore:
      type: object
      required: [topic, partitions, filled_partitions, bytes, filled_bytes]
      properties:
        topic: {type: [string, 'null'], description: Null for the whole cluster.}
        partitions: {type: integer}
        filled_partitions: {type: integer}
        bytes: {type: integer}
        filled_bytes: {type: integer}
    BalancerStatus:
      type: object
      required: [state, reason, moves]
      properties:
        state: {type: string, description: 'One of off, waiting, moving, balanced and limited.'}
        reason: {type: string}
        moves: {type: array, items: {$ref: '#/components/schemas/BalancerMove'}}
        excluded: {$ref: '#/components/schemas/ExcludedTopics'}
    ExcludedTopics:
      type: object
      required: [count, topics]
      properties:
        count: {type: integer, description: The topics that the balancer leaves alone.}
        topics: {type: array, items: {$ref: '#/components/schemas/ExcludedTopic'}, description: The first thousand of them.}
    ExcludedTopic:
      type: object
      required: [topic, reason]
      properties:
        topic: {type: string}
        reason: {type: string}
    BalancerMove:
      type: object
      required: [topic, partition, kind, from, to, reason]
      properties:
        topic: {type: string}
        partition: {type: integer}
        kind: {type: string, enum: [replica, leader]}
        from: {type: array, items: {type: integer}}
        to: {type: array, items: {type: integer}}
        reason: {type: string}
    ClientLoads:
      type: object
      required: [clients, notes]
      properties:
        clients: {type: array, items: {$ref: '#/components/schemas/ClientLoad'}, description: The heaviest comes first.}
        notes: {type: array, items: {type: string}, description: Sentences about the nodes that have not responded.}
    Diagnosis:
      type: object
      required: [time_ms, since_ms, is_complete, silent_nodes, group, clients, denials, throttles, transactions, notes]
      properties:
        time_ms: {type: integer}
        since_ms: {type: integer, description: 'From this time on, all nodes that have responded know their clients.'}
        is_complete: {type: boolean, description: 'False if a node, a partition or a limit may hide a trouble. The notes say which.'}
        silent_nodes: {type: array, items: {type: integer}}
        group:
          type: [object, 'null']
          required: [state, members]
          properties:
            state: {type: string}
            members: {type: integer}
        clients: {type: array, items: {$ref: '#/components/schemas/DiagnosedClient'}}
        denials: {type: array, items: {$ref: '#/components/schemas/Denial'}}
        throttles: {type: array, items: {$ref: '#/components/schemas/Throttle'}}
        transactions: {type: array, items: {$ref: '#/components/schemas/BlockingTransaction'}}
        notes: {type: array, items: {type: string}}
    DiagnosedClient:
      type: object
      required: [user, client_id, host, last_fetch_ms, groups]
      properties:
        user: {type: string}
        client_id: {type: string}
        host: {type: [string, 'null']}
        last_fetch_ms: {type: [integer, 'null']}
        groups:
          type: array
          items:
            type: object
            required: [group, last_heartbeat_ms, last_commit_ms, left_ms, leave_reason]
            properties:
              group: {type: [string, 'null']}
              last_heartbeat_ms: {type: [integer, 'null']}
              last_commit_ms: {type: [integer, 'null']}
              left_ms: {type: [integer, 'null'], description: Null if it has sent a heartbeat since.}
              leave_reason: {type: [string, 'null'], description: The client's own words.}
    Denial:
      type: object
      required: [user, client_id, host, operation, resource_type, resource_name, api, count, last_ms, cause, acls, command, advice]
      properties:
        user: {type: string}
        client_id: {type: string}
        host: {type: [string, 'null']}
        operation: {type: string}
        resource_type: {type: string}
        resource_name: {type: [string, 'null']}
        api: {type: string}
        count: {type: integer}
        last_ms: {type: integer}
        cause: {type: string, enum: [missing_allow, matching_deny, allowed_now, unknown], description: What the present ACLs say.}
        acls: {type: array, items: {type: string}, description: Up to four Deny ACLs that match.}
        command: {type: [string, 'null'], description: Grants the missing permission. For a POSIX shell.}
        advice: {type: [string, 'null']}
    Throttle:
      type: object
      required: [user, client_id, host, quota, entity, limit, nodes, last_ms, delay_ms, is_current]
      properties:
        user: {type: string}
        client_id: {type: string}
        host: {type: [string, 'null']}
        quota: {type: string}
        entity: {type: string, description: The flags with which the quota commands name it.}
        limit: {type: [number, 'null'], description: For each node.}
        nodes: {type: array, items: {type: integer}}
        last_ms: {type: integer}
        delay_ms: {type: [integer, 'null'], description: The last delay. Null for a rejected connection.}
        is_current: {type: boolean, description: 'Whether the last delay lasts, or has ended less than ten seconds ago.'}
    BlockingTransaction:
      type: object
      required: [producer_id, transactional_id, age_ms, timeout_ms, effect, topic, partition, first_offset, held_offsets, command]
      properties:
        producer_id: {type: integer}
        transactional_id: {type: [string, 'null'], description: Also null if no coordinator has named it.}
        age_ms: {type: [integer, 'null']}
        timeout_ms: {type: [integer, 'null']}
        effect:
          type: string
          enum: [blocks, holds_offsets, ahead, possible]
          description: >-
            The client has reached it; it has offsets of the group; the client has earlier records left;
            or the group has an offset in its partition, and no fetch tells the isolation level.
        topic: {type: [string, 'null']}
        partition: {type: [integer, 'null']}
        first_offset: {type: [integer, 'null']}
        held_offsets: {type: [integer, 'null'], description: From the first offset to the high watermark.}
        command: {type: [string, 'null'], description: Aborts it.}
    ClientLoad:
      type: object
      required: [user, client_id, software, connections, bytes_in_per_second, bytes_out_per_second, requests_per_second, errors_per_second,
        throttled_seconds_per_second]
      properties:
        user: {type: string}
        client_id: {type: string}
        software: {type: array, items: {type: string}}
        connections: {type: integer}
        bytes_in_per_second: {type: number}
        bytes_out_per_second: {type: number}
        requests_per_second: {type: number}
        errors_per_second: {type: number}
        throttled_seconds_per_second: {type: number, description: Summed over the connections.}
    Traffic:
      type: object
      required: [interval_ms, points, notes]
      properties:
        interval_ms: {type: integer}
        points: {type: array, items: {$ref: '#/components/schemas/TrafficPoint'}, description: 'The last 15 minutes, oldest first.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    TrafficPoint:
      type: object
      required: [time_ms, bytes_in_per_second, bytes_out_per_second, records_in_per_second, produce_p50_ms, produce_p99_ms]
      properties:
        time_ms: {type: integer}
        bytes_in_per_second: {type: number}
        bytes_out_per_second: {type: number}
        records_in_per_second: {type: number}
        produce_p50_ms: {type: [number, 'null'], description: Of the slowest node. Null without a request.}
        produce_p99_ms: {type: [number, 'null']}
    TopicSummary:
      type: object
      required: [name, internal, link, partitions, replication_factor, without_leader, under_replicated, size_bytes, disk_bytes, records, bytes_in_per_second,
        bytes_out_per_second, records_in_per_second]
      properties:
        name: {type: string}
        internal: {type: boolean}
        link: {type: [string, "null"], description: The link of which the topic is a read-only mirror.}
        partitions: {type: integer}
        replication_factor: {type: integer}
        without_leader: {type: integer}
        under_replicated: {type: integer}
        size_bytes: {type: integer, description: Of one copy.}
        disk_bytes: {type: integer, description: Of all replicas on the nodes that answer.}
        records: {type: integer, description: The offsets from start to end. Compaction and transactions leave fewer records.}
        bytes_in_per_second: {type: number}
        bytes_out_per_second: {type: number}
        records_in_per_second: {type: number}
    Topics:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/TopicSummary'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Topic:
      type: object
      required: [name, internal, link, partitions, replication_factor, without_leader, under_replicated, size_bytes, disk_bytes, records, bytes_in_per_second,
        bytes_out_per_second, records_in_per_second, id, settings, validated, operations, notes]
      properties:
        name: {type: string}
        internal: {type: boolean}
        link: {type: [string, "null"], description: The link of which the topic is a read-only mirror.}
        partitions: {type: integer}
        replication_factor: {type: integer}
        without_leader: {type: integer}
        under_replicated: {type: integer}
        size_bytes: {type: integer, description: Of one copy.}
        disk_bytes: {type: integer, description: Of all replicas on the nodes that answer.}
        records: {type: integer, description: The offsets from start to end. Compaction and transactions leave fewer records.}
        bytes_in_per_second: {type: number}
        bytes_out_per_second: {type: number}
        records_in_per_second: {type: number}
        id: {type: string}
        settings: {type: [array, 'null'], items: {$ref: '#/components/schemas/Setting'}, description: Every setting that a topic accepts. Null if the caller may not see them.}
        validated:
          type: object
          required: [key, value]
          properties:
            key: {$ref: '#/components/schemas/SchemaRule'}
            value: {$ref: '#/components/schemas/SchemaRule'}
        operations: {type: array, items: {type: string}, description: 'What the caller may do with it, of Read, Write, Alter, AlterConfigs and Delete.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    ClientReports:
      type: object
      required: [clients, notes]
      properties:
        clients: {type: array, items: {$ref: '#/components/schemas/ClientReport'}, description: The one with the most failed and retried records comes first.}
        notes: {type: array, items: {type: string}, description: Sentences about the nodes that have not responded.}
    ClientReport:
      type: object
      description: A value is null if no instance of the client reports it.
      required: [user, client_id, instances, failed_records, retried_records, buffer_used, poll_interval_max_ms, request_latency_max_ms, queue_time_max_ms,
        throttle_time_max_ms, opened_connections]
      properties:
        user: {type: string}
        client_id: {type: string}
        instances: {type: integer}
        failed_records: {type: [number, 'null'], description: Since each instance has started.}
        retried_records: {type: [number, 'null']}
        buffer_used: {type: [number, 'null'], description: 'The fullest buffer of a producer, from 0 to 1.'}
        poll_interval_max_ms: {type: [number, 'null']}
        request_latency_max_ms: {type: [number, 'null'], description: 'Of the requests of a producer, or the fetches of a consumer.'}
        queue_time_max_ms: {type: [number, 'null'], description: How long a record has waited in a producer.}
        throttle_time_max_ms: {type: [number, 'null']}
        opened_connections: {type: [number, 'null'], description: Since each instance has started.}
    Violations:
      type: object
      required: [mode, records, unchecked_share, clients, notes]
      properties:
        records: {type: integer, description: The records of all clients that the nodes were to check since they started.}
        unchecked_share: {type: number, description: 'The share of them without a verdict, from 0 to 1. The counts of invalid records leave these out.'}
        mode: {type: string, enum: ['off', enforce, count], description: Whether the topic validates its records.}
        clients: {type: array, items: {$ref: '#/components/schemas/Violator'}, description: The one with the most invalid records comes first.}
        notes: {type: array, items: {type: string}, description: Sentences about the nodes that have not responded.}
    Violator:
      type: object
      required: [user, client_id, invalid_records, unchecked_records, last_ms, last_reason]
      properties:
        user: {type: string}
        client_id: {type: string, description: The sum of the clients beyond a node's limit is named (other).}
        invalid_records: {type: integer}
        unchecked_records: {type: integer}
        last_ms: {type: integer}
        last_reason: {type: [string, 'null'], description: 'It can quote a record, so it is null without Read on the topic.'}
    SchemaRule:
      type: [object, 'null']
      description: Null if the topic does not validate this part of its records.
      required: [subject]
      properties:
        subject: {type: [string, 'null'], description: Null if it depends on the name of the record.}
    Setting:
      type: object
      required: [name, value, source, default, documentation]
      properties:
        name: {type: string}
        value: {type: [string, 'null']}
        source: {type: string, enum: [topic, broker, default]}
        default: {type: [string, 'null'], description: The value if the topic set none.}
        documentation: {type: [string, 'null']}
    NewTopic:
      type: object
      required: [name]
      properties:
        name: {type: string}
        partitions: {type: integer}
        replication_factor: {type: integer}
        settings: {type: object, additionalProperties: {type: string}}
    CreatedTopic:
      type: object
      required: [name, partitions, replication_factor]
      properties:
        name: {type: string}
        partitions: {type: integer}
        replication_factor: {type: integer}
    TopicChange:
      type: object
      properties:
        partitions: {type: integer, description: 'The new number, which must be higher.'}
        settings: {type: object, additionalProperties: {type: [string, 'null']}, description: 'Times and sizes may have units, such as 7d or 10Gi. Null returns
            a setting to its default.'}
    TopicPreview:
      type: object
      required: [settings, deletes]
      properties:
        settings: {type: object, additionalProperties: {type: [string, 'null']}, description: The values without their units.}
        deletes:
          type: [object, 'null']
          description: Null if the change deletes no record.
          required: [records, text]
          properties:
            records: {type: [integer, 'null'], description: 'It counts offsets, so transactions and compaction leave fewer records. Null if the number is unknown.'}
            text: {type: string, description: 'The count with its certainty: 12 records, about 12 records, up to 12 records, or an unknown number of records.'}
    Partition:
      type: object
      required: [partition, leader, replicas, in_sync, moving, start_offset, end_offset, size_bytes]
      properties:
        partition: {type: integer}
        leader: {type: [integer, 'null']}
        replicas: {type: array, items: {type: integer}}
        in_sync: {type: array, items: {type: integer}}
        moving: {type: boolean}
        start_offset: {type: [integer, 'null']}
        end_offset: {type: [integer, 'null']}
        size_bytes: {type: [integer, 'null']}
    Partitions:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Partition'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Data:
      type: object
      required: [encoding, data, size_bytes, truncated]
      properties:
        encoding: {type: string, enum: [text, base64], description: Bytes come as base64 unless they are UTF-8 with no NUL and few control characters.}
        data: {type: string}
        size_bytes: {type: integer, description: Of the whole field.}
        truncated: {type: boolean, description: Whether max_field_bytes has cut it.}
    Decoded:
      type: object
      description: Present if the node has the schema registry, and the key or value names a schema. It has either json or error. Inputs ignore it.
      required: [schema_id, json, truncated, error]
      properties:
        schema_id: {type: [integer, 'null'], description: Null for an unknown GUID.}
        json: {type: [string, 'null'], description: 'JSON as text, so that large numbers keep their digits. At most 1 MiB.'}
        truncated: {type: boolean, description: Whether max_field_bytes has cut the JSON.}
        error: {type: [string, 'null'], description: Why the bytes cannot be decoded.}
    Header:
      type: object
      required: [key, value]
      properties:
        key: {type: string}
        value: {oneOf: [{$ref: '#/components/schemas/Data'}, {type: 'null'}]}
    Record:
      type: object
      required: [partition, offset, timestamp_ms, key, value, headers]
      properties:
        partition: {type: integer}
        offset: {type: integer}
        timestamp_ms: {type: integer}
        key: {oneOf: [{$ref: '#/components/schemas/Data'}, {type: 'null'}]}
        value: {oneOf: [{$ref: '#/components/schemas/Data'}, {type: 'null'}]}
        key_decoded: {$ref: '#/components/schemas/Decoded'}
        value_decoded: {$ref: '#/components/schemas/Decoded'}
        headers: {type: array, items: {$ref: '#/components/schemas/Header'}}
        headers_incomplete: {type: boolean, description: 'Present and true if headers are left out, or a name is not UTF-8.'}
    Records:
      type: object
      required: [records, cursor, remaining, before, remaining_before, skipped, scanned_records, scanned_bytes, notes]
      properties:
        records: {type: array, items: {$ref: '#/components/schemas/Record'}, description: 'In the order of their times, but always in the order of offsets
            within a partition. The oldest is first, also on a backward page.'}
        cursor: {type: string, description: 'Where the next request continues, as PARTITION:OFFSET pairs with commas between them. The pair with
            two negative numbers stands for the topic.'}
        remaining: {type: integer, description: How many offsets lie between the cursor and the ends of the partitions that were read.}
        before: {type: string, description: 'Where a request for the preceding records continues, in the form of a cursor.'}
        remaining_before: {type: integer, description: How many offsets lie between the starts of the partitions that were read and before.}
        skipped: {type: integer, description: How many offsets max_lag has skipped.}
        scanned_records: {type: integer}
        scanned_bytes: {type: integer, description: Decoded JSON counts too.}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    NewData:
      type: object
      required: [encoding, data]
      properties:
        encoding: {type: string, enum: [text, base64, hex]}
        data: {type: string}
        size_bytes: {type: integer, description: 'As in Data. Without truncated, shorter data is rejected.'}
        truncated: {type: boolean, description: As in Data. True is rejected.}
    Content:
      description: Text, bytes in an encoding, or null.
      oneOf:
      - {type: string}
      - {$ref: '#/components/schemas/NewData'}
      - {type: 'null'}
    NewHeader:
      type: object
      required: [key]
      properties:
        key: {type: string}
        value: {$ref: '#/components/schemas/Content'}
    NewRecord:
      type: object
      required: [value]
      properties:
        partition: {type: integer, description: 'By default the key chooses it, as in Kafka''s Java client.'}
        key: {$ref: '#/components/schemas/Content'}
        value: {$ref: '#/components/schemas/Content'}
        headers: {type: array, items: {$ref: '#/components/schemas/NewHeader'}}
        timestamp_ms: {type: integer}
    NewRecords:
      type: object
      required: [records]
      properties:
        records: {type: array, items: {$ref: '#/components/schemas/NewRecord'}, description: 'From 1 to 1,000.'}
    Written:
      type: object
      required: [partition, offset, outcome, error]
      properties:
        partition: {type: integer}
        offset: {type: [integer, 'null']}
        outcome: {type: string, enum: [written, refused, unknown], description: A record with an unknown outcome may be stored. Sending it again may store
            it twice.}
        error: {type: [string, 'null']}
    WrittenRecords:
      type: object
      required: [results]
      properties:
        results: {type: array, items: {$ref: '#/components/schemas/Written'}, description: In the order of the request.}
    SubjectSummary:
      type: object
      required: [name, format, version, id]
      properties:
        name: {type: string}
        format: {type: string, description: 'Of the latest version: AVRO, PROTOBUF or JSON.'}
        version: {type: integer, description: The latest.}
        id: {type: integer, description: Of its schema.}
    Subjects:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/SubjectSummary'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}}
    Subject:
      type: object
      required: [name, versions, compatibility, version, id, format, schema, references]
      properties:
        name: {type: string}
        versions: {type: array, items: {type: integer}, description: 'In ascending order, without deleted ones.'}
        compatibility: {type: string, description: 'Its own level, or the one that it inherits.'}
        version: {type: integer, description: The version that the following fields describe.}
        id: {type: integer}
        format: {type: string}
        schema: {type: string}
        references: {type: array, items: {$ref: '#/components/schemas/Reference'}}
    Reference:
      type: object
      required: [name, subject, version]
      properties:
        name: {type: string}
        subject: {type: string}
        version: {type: integer}
    GroupSummary:
      type: object
      required: [id, protocol, state, coordinator, members, topics, lag_records, lag_seconds, lag_is_partial, uncommitted_records, has_offsets, last_rebalance_ms]
      properties:
        id: {type: string}
        protocol: {type: string, enum: [classic, consumer, share, streams]}
        state: {type: string, description: 'Kafka''s name for it, such as Stable, Empty, PreparingRebalance or Reconciling.'}
        coordinator: {type: integer}
        members: {type: integer}
        topics: {type: array, items: {type: string}, description: Up to ten topics in which it has offsets.}
        lag_records: {type: [integer, 'null'], description: 'The sum of its partitions. Null if it has no offsets or no leader answers, and in lists
            until its coordinator has measured it.'}
        lag_seconds: {type: [number, 'null'], description: About the age of the oldest record that it has not committed.}
        lag_is_partial: {type: boolean, description: 'A partition does not answer, or has records and no commit, so the lag may be higher.'}
        uncommitted_records: {type: integer, description: 'The offsets of those partitions of its topics in which it has no commit. They are not in lag_records.'}
        has_offsets: {type: boolean, description: 'Whether it has committed any offset. Without one, its lag is unknown.'}
        last_rebalance_ms: {type: [integer, 'null']}
    Groups:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/GroupSummary'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Group:
      type: object
      required: [id, protocol, state, coordinator, members, topics, lag_records, lag_seconds, lag_is_partial, uncommitted_records, has_offsets, last_rebalance_ms, assignor, lag_history, rebalances, operations,
        notes]
      properties:
        id: {type: string}
        protocol: {type: string, enum: [classic, consumer, share, streams]}
        state: {type: string, description: 'Kafka''s name for it, such as Stable, Empty, PreparingRebalance or Reconciling.'}
        coordinator: {type: integer}
        members: {type: integer}
        topics: {type: array, items: {type: string}, description: Up to ten topics in which it has offsets.}
        lag_records: {type: [integer, 'null'], description: 'The sum of its partitions. Null if it has no offsets or no leader answers, and in lists
            until its coordinator has measured it.'}
        lag_seconds: {type: [number, 'null'], description: About the age of the oldest record that it has not committed.}
        lag_is_partial: {type: boolean, description: 'A partition does not answer, or has records and no commit, so the lag may be higher.'}
        uncommitted_records: {type: integer, description: 'The offsets of those partitions of its topics in which it has no commit. They are not in lag_records.'}
        has_offsets: {type: boolean, description: 'Whether it has committed any offset. Without one, its lag is unknown.'}
        last_rebalance_ms: {type: [integer, 'null']}
        assignor: {type: [string, 'null']}
        lag_history: {type: array, items: {$ref: '#/components/schemas/LagPoint'}, description: 'The last 30 minutes, oldest first.'}
        rebalances: {type: array, items: {$ref: '#/components/schemas/Rebalance'}, description: 'The last ten since this node became its coordinator, newest
            first.'}
        operations: {type: array, items: {type: string}, description: 'What the caller may do with it, of Read and Delete.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    LagPoint:
      type: object
      required: [time_ms, records, seconds]
      properties:
        time_ms: {type: integer}
        records: {type: integer}
        seconds: {type: number}
    Rebalance:
      type: object
      required: [time_ms, duration_ms, generation, members, causes, more_causes]
      properties:
        time_ms: {type: integer}
        duration_ms: {type: [integer, 'null'], description: Null while it goes on.}
        generation: {type: [integer, 'null'], description: The generation or group epoch with which it ended.}
        members: {type: [integer, 'null'], description: How many members the group had then.}
        causes: {type: array, items: {$ref: '#/components/schemas/Cause'}, description: 'The first one began it, and the others came before its end.'}
        more_causes: {type: integer, description: How many are left out.}
    Cause:
      type: object
      required: [kind, text, advice, member_id, client_id, host, client_reason]
      properties:
        kind: {type: string, description: 'For example joined, left, session_timeout, rebalance_timeout, subscription_changed or topics_changed.'}
        text: {type: string, description: The cause as a sentence.}
        advice: {type: [string, 'null'], description: What to do if it happens often. Settings are between backticks.}
        member_id: {type: [string, 'null']}
        client_id: {type: [string, 'null']}
        host: {type: [string, 'null']}
        client_reason: {type: [string, 'null'], description: What the client itself gave as its reason (KIP-800).}
    TopicPartitions:
      type: object
      required: [topic, partitions]
      properties:
        topic: {type: string}
        partitions: {type: array, items: {type: integer}}
    Member:
      type: object
      required: [member_id, instance_id, client_id, host, assignment]
      properties:
        member_id: {type: string}
        instance_id: {type: [string, 'null']}
        client_id: {type: string}
        host: {type: string}
        assignment: {type: array, items: {$ref: '#/components/schemas/TopicPartitions'}}
    Members:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Member'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    GroupOffset:
      type: object
      required: [topic, partition, offset, end_offset, lag_records, uncommitted_records, lag_seconds, client_id, waiting_records, blocking_offset, blocked_records]
      properties:
        topic: {type: string}
        partition: {type: integer}
        offset: {type: [integer, 'null'], description: Null if the group has committed nothing here.}
        uncommitted_records: {type: [integer, 'null'], description: 'Without a commit: the offsets from start to end, which may be lag.'}
        end_offset: {type: [integer, 'null']}
        lag_records: {type: [integer, 'null']}
        lag_seconds: {type: [number, 'null']}
        client_id: {type: [string, 'null'], description: Of the member that has the partition.}
        waiting_records: {type: [integer, 'null'], description: 'The part of the lag that waits for a delay or a retry. Null unless a share group has key ordering, a back-off or a delay.'}
        blocking_offset: {type: [integer, 'null'], description: The oldest record of an ordered share group that holds up others of its key.}
        blocked_records: {type: [integer, 'null'], description: The records behind that one.}
    GroupOffsets:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/GroupOffset'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Reset:
      type: object
      required: [to]
      properties:
        to: {type: string, enum: [earliest, latest, offset, time, shift]}
        value: {type: [integer, string], description: 'The offset, the shift, which may be negative, or the time: milliseconds or seconds since 1970, or text
            such as 2026-03-01T14:30Z or 2h.'}
        topic: {type: string, description: By default all partitions of the topics in which the group has offsets.}
        partition: {type: integer, description: Needs a topic.}
    PlannedOffset:
      type: object
      required: [topic, partition, current, offset, end_offset]
      properties:
        topic: {type: string}
        partition: {type: integer}
        current: {type: [integer, 'null']}
        offset: {type: integer}
        end_offset: {type: integer}
    ResetPreview:
      type: object
      required: [offsets, blocked_by, notes]
      properties:
        notes: {type: array, items: {type: string}, description: 'Sentences about partitions that get no offset, or perhaps too early a one.'}
        offsets: {type: array, items: {$ref: '#/components/schemas/PlannedOffset'}}
        blocked_by: {type: [string, 'null'], description: Why the offsets cannot be set now.}
    NewOffset:
      type: object
      required: [topic, partition, offset]
      properties:
        topic: {type: string}
        partition: {type: integer}
        offset: {type: integer}
    NewOffsets:
      type: object
      required: [offsets]
      properties:
        offsets: {type: array, items: {$ref: '#/components/schemas/NewOffset'}, description: 'From 1 to 10,000.'}
    Transaction:
      type: object
      required: [transactional_id, state, producer_id, coordinator, started_ms, age_ms, timeout_ms, hangs, remedy, partitions]
      properties:
        transactional_id: {type: [string, 'null'], description: Null if a partition has an open transaction that no coordinator knows.}
        state: {type: string}
        producer_id: {type: integer}
        coordinator: {type: [integer, 'null']}
        started_ms: {type: [integer, 'null'], description: In milliseconds since 1970. Null without a coordinator.}
        age_ms: {type: integer}
        timeout_ms: {type: [integer, 'null']}
        hangs: {type: boolean, description: 'It has outlived its timeout, or no coordinator knows it.'}
        remedy: {type: [string, 'null'], description: Commands are between backticks.}
        partitions: {type: array, items: {$ref: '#/components/schemas/TopicPartitions'}}
    Transactions:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Transaction'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    User:
      type: object
      required: [name, mechanisms, super_user]
      properties:
        name: {type: string}
        mechanisms: {type: array, items: {type: string, enum: [SCRAM-SHA-256, SCRAM-SHA-512]}}
        super_user: {type: boolean}
    Users:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/User'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Password:
      type: object
      required: [password]
      properties:
        password: {type: string}
    Acl:
      type: object
      required: [principal, host, resource_type, resource_name, pattern, operation, permission]
      properties:
        principal: {type: string, description: 'For example User:alice, or User:* for everybody.'}
        host: {type: string, description: 'An address, or * for all.'}
        resource_type: {type: string, enum: [Topic, Group, Cluster, TransactionalId, DelegationToken, User]}
        resource_name: {type: string, description: The name of the cluster is kafka-cluster.}
        pattern: {type: string, enum: [Literal, Prefixed]}
        operation: {type: string, enum: [All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite,
            CreateTokens, DescribeTokens, TwoPhaseCommit]}
        permission: {type: string, enum: [Allow, Deny]}
    Acls:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Acl'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    Explanation:
      type: object
      required: [allowed, depends_on_host, reason, groups, acls, inactive_acls]
      properties:
        allowed: {type: boolean, description: 'If it depends on the host: the verdict for a host that no ACL names.'}
        depends_on_host: {type: boolean, description: 'No host was given, and the verdict differs between hosts.'}
        reason: {type: string}
        groups: {type: array, items: {type: string}, description: The groups of the user.}
        acls: {type: array, items: {type: string}, description: Up to 100 ACLs that allow or deny the operation.}
        inactive_acls: {type: array, items: {type: string}, description: Those that would too if ACLs for groups were switched on.}
    EntityPart:
      type: object
      required: [type, name]
      properties:
        type: {type: string, enum: [user, client-id, ip]}
        name: {type: [string, 'null'], description: Null stands for the default.}
    Quota:
      type: object
      required: [entity, values]
      properties:
        entity: {type: array, items: {$ref: '#/components/schemas/EntityPart'}}
        values: {type: object, additionalProperties: {type: number}, description: 'By name, such as producer_byte_rate, consumer_byte_rate, request_percentage,
            controller_mutation_rate or connection_creation_rate.'}
    Quotas:
      type: object
      required: [items, total, notes]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Quota'}}
        total: {type: integer, description: 'How many items match, on all pages.'}
        notes: {type: array, items: {type: string}, description: 'Sentences about what the answer lacks, for example because a node does not answer.'}
    QuotaChange:
      type: object
      required: [entity, values]
      properties:
        entity: {type: array, items: {$ref: '#/components/schemas/EntityPart'}}
        values: {type: object, additionalProperties: {type: [number, string, 'null']}, description: 'Text may have a unit, such as 10MB. Null removes a quota.'}
