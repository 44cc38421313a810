import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.iceberg.inmemory.InMemoryCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.ee10.servlet.ServletHolder;
import org.eclipse.jetty.server.Server;

/** Serves Apache Iceberg's REST catalog until standard input ends. The arguments are the host, the port and the warehouse. */
public class RestCatalog {
    public static void main(String[] arguments) throws Exception {
        var catalog = new InMemoryCatalog();
        catalog.initialize("test", Map.of("warehouse", arguments[2]));
        var context = new ServletContextHandler();
        context.addServlet(new ServletHolder(new RESTCatalogServlet(new RESTCatalogAdapter(catalog))), "/*");
        var server = new Server(new InetSocketAddress(arguments[0], Integer.parseInt(arguments[1])));
        server.setHandler(context);
        server.start();
        System.in.readAllBytes();
        System.exit(0);
    }
}
