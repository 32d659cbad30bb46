// Prints the offsets of the first three records of a topic, as KafkaJS reads them.
//
//   node offsets.js HOST:PORT TOPIC
'use strict'

const { Kafka, logLevel } = require('kafkajs')

const [address, topic] = process.argv.slice(2)

async function main() {
  const consumer = new Kafka({ brokers: [address], logLevel: logLevel.ERROR }).consumer({ groupId: topic })
  const offsets = []
  const end = () => {
    console.log(`offsets: ${offsets.join(' ')}`)
    process.exit(0)
  }
  setTimeout(end, 60_000)
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => offsets.push(message.offset) === 3 && end() })
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})
