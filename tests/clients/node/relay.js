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
  const producers = brokers.map((_, first) => new Kafka({ brokers: [...brokers.slice(first), ...brokers.slice(0, first)] }).producer())
  await Promise.all(producers.map((producer) => producer.connect()))
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [topic, value] = line.split(' ')
    producers[value % producers.length].send({ topic, messages: [{ key: value, value }] }).then(
      () => console.log(`sent ${value}`),
      (error) => console.log(`failed ${value} ${error}`),
    )
  }
}

consume()
consume()
produce()
