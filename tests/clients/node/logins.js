// KafkaJS logs in with each mechanism, and prints the topics that it sees. NODE_EXTRA_CA_CERTS names the authority.
const { Kafka } = require('kafkajs')

async function main(broker, username, password, token) {
  for (const mechanism of ['plain', 'scram-sha-256', 'scram-sha-512', 'oauthbearer']) {
    const sasl = { mechanism, username, password, oauthBearerProvider: async () => ({ value: token }) }
    const admin = new Kafka({ brokers: [broker], ssl: true, sasl, connectionTimeout: 30000 }).admin()
    await admin.connect()
    console.log(`kafkajs ${mechanism}:`, ...(await admin.listTopics()).sort())
    await admin.disconnect()
  }
}

main(...process.argv.slice(2))
