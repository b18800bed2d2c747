zookeeper:
  registry:
    maven:
      - org.apache.zookeeper:zookeeper
      # ZooKeeper leaves these to its distribution.
      - commons-cli:commons-cli:1.5.0
      - io.dropwizard.metrics:metrics-core:4.1.12.1
      - org.xerial.snappy:snappy-java:1.1.10.5
      - org.slf4j:slf4j-api:2.0.13
      - org.slf4j:slf4j-simple:2.0.13
  version: 3.9.6
  needs: [java]
