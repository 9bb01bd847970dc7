<!-- The jars that `cluster-bench` needs to run Cassandra. Nothing is compiled. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>clockwise.bench</groupId>
  <artifactId>cassandra</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.cassandra</groupId>
      <artifactId>cassandra-all</artifactId>
      <version>5.0.9</version>
    </dependency>
  </dependencies>
</project>
