package io.yeoul;

import java.io.IOException;
import java.util.Properties;
import org.junit.jupiter.api.extension.*;

/**
 * Starts a broker, sets {@code spring.kafka.bootstrap-servers}, and resolves parameters of the type {@link YeoulBroker}.
 * All tests of a JVM share the broker, because Spring caches its contexts. Its settings are in the resource {@code yeoul.properties}.
 */
public final class YeoulExtension implements ParameterResolver, AfterEachCallback {
    private static final int LOG_LINES_MAX = 50;
    private static YeoulBroker shared;

    /** Starts the broker. {@code beforeAll} would be too late: with {@code Lifecycle.PER_CLASS}, Spring starts before it. */
    public YeoulExtension() throws IOException {
        System.setProperty("spring.kafka.bootstrap-servers", broker().address());
    }

    /** Returns the shared broker, and starts it if necessary. Do not close it: it ends after the JVM, so Spring can close its clients. */
    public static synchronized YeoulBroker broker() throws IOException {
        if (shared == null) {
            var settings = new Properties();
            try (var file = Thread.currentThread().getContextClassLoader().getResourceAsStream("yeoul.properties")) {
                if (file != null) {
                    settings.load(file);
                }
            }
            shared = new YeoulBroker(settings);
        }
        return shared;
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == YeoulBroker.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return shared;
    }

    @Override
    public void afterEach(ExtensionContext context) throws IOException {
        if (context.getExecutionException().isPresent()) {
            var lines = shared.log().lines().toList();
            var last = lines.subList(Math.max(0, lines.size() - LOG_LINES_MAX), lines.size());
            System.err.println("The end of Yeoul's log:\n" + String.join("\n", last));
        }
    }
}
