kafka:
  registry: { maven: ["org.apache.kafka:kafka_2.13", "org.slf4j:slf4j-simple:1.7.36"] }
  version: 4.3.2
  needs: [java]
  script: install.sh
