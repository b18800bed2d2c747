cassandra:
  registry: { maven: ["org.apache.cassandra:cassandra-all"] }
  version: 5.0.9
  needs: [java]
