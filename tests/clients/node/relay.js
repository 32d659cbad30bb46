// The application of restarts.py for KafkaJS, with the default settings.
//
//   node relay.js BROKERS GROUP TOPIC…
//
// KafkaJS treats the first broker of its list specially, so each broker is the first for one producer.
const readline = require('node:readline')
const { Kafka } = require('kafkajs')

const [list, groupId, ...topics] = process.argv.slice(2)
const brokers = list.split(',')

async function consume() {
  const consumer = new Kafka({ brokers }).consumer({ groupId })
  await consumer.connect()
  await consumer.subscribe({ topics })
  await consumer.run({ eachMessage: async ({ message }) => console.log(`received ${message.value}`) })
}

async function produce() {
  const connect = async (first) => {
    const producer = new Kafka({ brokers: [...brokers.slice(first), ...brokers.slice(0, first)] }).producer()
    await producer.connect()
    return producer
  }
  const producers = await Promise.all(brokers.map((_, first) => connect(first)))
  const replaced = new WeakSet()
  // The manual's remedy for a producer that has confused two brokers after a crash.
  const replace = async (first, producer) => {
    if (replaced.has(producer)) return
    replaced.add(producer)
    await connect(first).then((next) => (producers[first] = next), () => replaced.delete(producer))
  }
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [topic, value] = line.split(' ')
    const first = value % producers.length
    const producer = producers[first]
    producer.send({ topic, messages: [{ key: value, value }] }).then(
      (results) => {
        console.log(results.length > 0 ? `sent ${value}` : `dropped ${value}`)
        if (results.length === 0) replace(first, producer)
      },
      (error) => console.log(`failed ${value} ${error}`),
    )
  }
}

async function transact() {
  const name = `${groupId}-transactions`
  const producer = new Kafka({ brokers }).producer({ transactionalId: name, idempotent: true })
  try {
    await producer.connect()
    for (;;) {
      const transaction = await producer.transaction()
      await transaction.send({ topic: name, messages: [{ value: 'result' }] })
      await transaction.sendOffsets({ consumerGroupId: name, topics: [{ topic: topics[0], partitions: [{ partition: 0, offset: '1' }] }] })
      await transaction.commit()
      console.log('committed 0')
      await new Promise((resolve) => setTimeout(resolve, 1000))
    }
  } catch (error) {
    console.error(`a new producer replaces one that has failed: ${error}`)
    producer.disconnect().catch(console.error)
    setTimeout(transact, 1000)
  }
}

transact()
consume()
consume()
produce()
