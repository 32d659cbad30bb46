"""Python's two Kafka clients log in with each mechanism, and print the topics that they see."""

import sys
import time

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

broker, authority, user, password, token = sys.argv[1:]


class Token(AbstractTokenProvider):
    def token(self):
        return token


for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]:
    login = {"sasl.username": user, "sasl.password": password}
    if mechanism == "OAUTHBEARER":
        login = {"oauth_cb": lambda _: (token, time.time() + 600)}
    producer = confluent_kafka.Producer({
        "bootstrap.servers": broker, "security.protocol": "SASL_SSL", "ssl.ca.location": authority,
        "sasl.mechanism": mechanism, **login})
    producer.poll(0)
    print(f"confluent-kafka {mechanism}:", *sorted(producer.list_topics(timeout=30).topics))

    consumer = kafka.KafkaConsumer(
        bootstrap_servers=broker, security_protocol="SASL_SSL", ssl_cafile=authority, sasl_mechanism=mechanism,
        sasl_plain_username=user, sasl_plain_password=password, sasl_oauth_token_provider=Token())
    print(f"kafka-python {mechanism}:", *sorted(consumer.topics()))
    consumer.close()
