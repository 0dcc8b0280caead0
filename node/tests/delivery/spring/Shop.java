import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** Saves the properties that the arguments name in properties.txt, and runs until its standard input is closed. */
@EnableAutoConfiguration
public class Shop {
  public static void main(String[] names) throws IOException {
    try (var context = SpringApplication.run(Shop.class)) {
      var values = Arrays.stream(names).map(context.getEnvironment()::getRequiredProperty).toList();
      Files.writeString(Path.of("properties.txt"), String.join(":", values));
      System.in.readAllBytes();
    }
    System.exit(0);
  }
}
