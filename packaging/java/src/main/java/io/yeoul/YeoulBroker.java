package io.yeoul;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.*;
import java.nio.file.Files;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.Pattern;

/** A temporary Kafka-compatible broker. It ends with {@link #close}, or with this JVM. */
public final class YeoulBroker implements AutoCloseable {
    private static final int WAIT_SECONDS_MAX = 60;
    private final RandomAccessFile log;
    private final Process process;
    private final String readyLine;

    /**
     * Starts {@code $YEOUL}, or {@code yeoul} on the PATH, with settings such as {@code Map.of("num.partitions", 3)}.
     *
     * @throws IOException if the program is missing, exits, or is not ready within a minute. The message contains its log
     */
    public YeoulBroker(Map<?, ?> settings) throws IOException {
        var chosen = System.getenv().getOrDefault("YEOUL", "");
        var command = new ArrayList<>(List.of(chosen.isEmpty() ? "yeoul" : chosen, "server", "--temporary"));
        for (var setting : settings.entrySet()) {
            command.addAll(List.of("--override", setting.getKey() + "=" + setting.getValue()));
        }
        var file = Files.createTempFile("yeoul-", ".log").toFile();
        log = new RandomAccessFile(file, "r");
        try {
            process = new ProcessBuilder(command).redirectError(file).start(); // the end of its input stops the broker
        } catch (IOException error) {
            log.close();
            throw new IOException(error.getMessage()
                + ". Set YEOUL to the path of the program, or unset it and run `packaging/install` in Yeoul's repository");
        } finally {
            file.delete(); // so that a killed test leaves nothing
        }
        readyLine = firstLine();
        if (address() == null) {
            var message = command.get(0) + " did not start:\n" + log() + readyLine;
            close();
            throw new IOException(message);
        }
    }

    private String firstLine() {
        var output = process.inputReader(UTF_8);
        return CompletableFuture.supplyAsync(() -> output.lines().findFirst().orElse(""), task -> new Thread(task).start())
            .completeOnTimeout("It was not ready within " + WAIT_SECONDS_MAX + " s", WAIT_SECONDS_MAX, SECONDS)
            .join();
    }

    // Addresses contain no escapes, and a JSON library could conflict with that of the application.
    private String field(String name) {
        var match = Pattern.compile("\"" + name + "\":\"([^\"]*)\"").matcher(readyLine);
        return match.find() ? match.group(1) : null;
    }

    /** Returns {@code host:port}, for {@code bootstrap.servers}. */
    public String address() {
        return field("address");
    }

    /** Returns the URL of the console, or null if a setting disables it. */
    public String console() {
        return field("console");
    }

    /** Returns the URL of the schema registry, or null if a setting disables it. */
    public String registry() {
        return field("registry");
    }

    /** Returns the broker's log. It fails after {@link #close}. */
    public synchronized String log() throws IOException {
        var bytes = new byte[Math.toIntExact(log.length())];
        log.seek(0);
        log.readFully(bytes);
        return new String(bytes, UTF_8);
    }

    /** Stops the broker, and waits until it has removed its data. A second call does nothing. */
    @Override
    public void close() throws IOException {
        process.destroy();
        process.onExit().completeOnTimeout(process, WAIT_SECONDS_MAX, SECONDS).join();
        process.destroyForcibly();
        log.close();
    }
}
