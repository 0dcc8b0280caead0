<?xml version="1.0" encoding="UTF-8"?>
<!-- The packages of the programs in this folder. Java compiles and runs them by itself. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>example.corp</groupId>
  <artifactId>certificate-clients</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.shredzone.acme4j</groupId>
      <artifactId>acme4j-client</artifactId>
      <version>4.0.0</version>
    </dependency>
  </dependencies>
</project>
