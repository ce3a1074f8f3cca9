// The JDK's HTTP client, which the fabric8 client and the Java Operator SDK can use as their transport.
// tests/suite/clients.rs starts the server, whose process is SERVER_PID, and a pod `p` on a fake kubelet.

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.ByteArrayInputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpClient.Version;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.net.http.HttpTimeoutException;
import java.net.http.WebSocket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.TrustManagerFactory;

/** Runs the cases that its arguments name, and throws if one fails. */
public class Client {
    static final String MAPS = "/api/v1/namespaces/default/configmaps";
    static final String JSON = "application/json";
    static final int TIMEOUT_SECONDS = 60;

    final String kubeconfig = Files.readString(Path.of(System.getenv("KUBECONFIG")));
    final String server = setting("server");
    final HttpClient http = client(true).build();

    Client() throws Exception {}

    public static void main(String[] cases) throws Exception {
        for (String name : cases) {
            System.out.println(name);
            Client.class.getDeclaredMethod(name).invoke(new Client());
        }
    }

    void authenticates() throws Exception {
        var review = request("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", JSON, "{}");
        for (String protocol : List.of("TLSv1.2", "TLSv1.3")) {
            var client = client(true).sslParameters(new SSLParameters(null, new String[] {protocol})).build();
            expect(client, review, 201, "X509SHA256=");
        }
        var withoutCertificate = client(false).build();
        // Over HTTP/2, the server answers an unauthenticated client with GOAWAY, which JDK 17 takes for a failure.
        var unauthenticated = review.copy().version(Version.HTTP_1_1);
        expect(withoutCertificate, unauthenticated, 403, "system:anonymous");
        expect(withoutCertificate, unauthenticated.header("Authorization", "Bearer wrong"), 401, "Unauthorized");
        expect(withoutCertificate, review.header("Authorization", "Bearer bobtoken"), 201, "\"username\":\"bob\"");
    }

    void writes() throws Exception {
        String path = MAPS + "/written";
        byte[] body = map("written", "\u00fc").getBytes(UTF_8);
        // A stream has no Content-Length.
        var stream = BodyPublishers.ofInputStream(() -> new ByteArrayInputStream(body));
        String made = expect(http, request(MAPS).header("Content-Type", JSON).POST(stream), 201, "{\"a\":\"\u00fc\"}");
        String[][] patches = {
            {"json-patch+json", "[{\"op\": \"add\", \"path\": \"/data/b\", \"value\": \"2\"}]", ",\"b\":\"2\"}"},
            {"merge-patch+json; charset=UTF-8", "{\"data\": {\"a\": null}}", "{\"b\":\"2\"}"},
            {"strategic-merge-patch+json", "{\"data\": {\"$patch\": \"replace\", \"c\": \"3\"}}", "{\"c\":\"3\"}"},
            {"apply-patch+yaml", map("written", "4"), "{\"a\":\"4\",\"c\":\"3\"}"},
        };
        for (String[] patch : patches) {
            var request = request("PATCH", path + "?fieldManager=java", "application/" + patch[0], patch[1]);
            expect(http, request, 200, patch[2]);
        }
        expect(http, request("PUT", path, JSON, made), 409, "the object has been modified");
        expect(http, request("DELETE", path, JSON, "{\"dryRun\": [\"All\"]}"), 200, "Success");
        expect(http, request(path).DELETE(), 200, "Success");
        expect(http, request(path), 404, "NotFound");
    }

    void watches() throws Exception {
        var watches = List.of(watch("watched"), watch("watched"), socket(watchPath("watched"), null).messages);
        expect(http, request("POST", MAPS, JSON, map("watched", "1")), 201, "");
        expect(http, request(MAPS + "/watched").DELETE(), 200, "");
        for (var events : watches) {
            contains(next(events), "\"type\":\"ADDED\"");
            contains(next(events), "\"type\":\"DELETED\"");
        }
    }

    /** Without an interim response, the JDK sends the body after five seconds, so a shorter timeout always expires. */
    void expectsContinue() throws Exception {
        for (Version version : Version.values()) {
            var client = client(true).build();
            var create = request("POST", MAPS + "?dryRun=All", JSON, map("continued", "1"));
            create.version(version).expectContinue(true).timeout(Duration.ofSeconds(4));
            for (int attempt = 1; ; attempt++) {
                try {
                    expect(client, create, 201, "continued");
                    break;
                } catch (ExecutionException error) {
                    // A busy machine may miss the timeout too, but not every time.
                    if (attempt == 4 || !(error.getCause() instanceof HttpTimeoutException)) {
                        throw error;
                    }
                }
            }
            var large = request("POST", MAPS + "?dryRun=All", JSON, map("large", "x".repeat(900_000)));
            expect(client, large.version(version).expectContinue(true), 201, "large");
        }
    }

    /** Requests that time out while the server is stalled cost neither the connection nor its watches. */
    void cancels() throws Exception {
        var events = watch("survivor");
        signal("STOP");
        try {
            var impatient = request(MAPS).timeout(Duration.ofSeconds(1)).build();
            var calls = Stream.generate(() -> http.sendAsync(impatient, BodyHandlers.discarding())).limit(60).toList();
            for (var call : calls) {
                Throwable error = call.handle((response, thrown) -> thrown).get();
                check(error != null && error.getCause() instanceof HttpTimeoutException, "no timeout: " + error);
            }
        } finally {
            signal("CONT");
        }
        expect(http, request("POST", MAPS, JSON, map("survivor", "1")), 201, "");
        contains(next(events), "\"type\":\"ADDED\"");
    }

    void executes() throws Exception {
        String path = "/api/v1/namespaces/default/pods/p/exec?command=cat&stdin=true&stdout=true";
        var exec = socket(path, "v5.channel.k8s.io");
        // A message for stdin, and the message that closes stdin.
        exec.socket.sendBinary(UTF_8.encode("\0hello"), true).get();
        exec.socket.sendBinary(ByteBuffer.wrap(new byte[] {(byte) 255, 0}), true).get();
        var output = new StringBuilder();
        String message = next(exec.messages);
        for (; message.charAt(0) == 1; message = next(exec.messages)) {
            output.append(message.substring(1));
        }
        check(output.toString().equals("hello"), "stdout: " + output);
        contains(message, "\3{\"metadata\":{},\"status\":\"Success\"}");
    }

    /** A WebSocket and the whole messages that it has received. */
    static class Socket implements WebSocket.Listener {
        final BlockingQueue<String> messages = new LinkedBlockingQueue<>();
        final StringBuilder partial = new StringBuilder();
        WebSocket socket;

        @Override
        public CompletionStage<?> onText(WebSocket from, CharSequence data, boolean last) {
            partial.append(data);
            if (last) {
                messages.add(partial.toString());
                partial.setLength(0);
            }
            from.request(1);
            return null;
        }

        @Override
        public CompletionStage<?> onBinary(WebSocket from, ByteBuffer data, boolean last) {
            return onText(from, UTF_8.decode(data), last);
        }
    }

    Socket socket(String path, String protocol) throws Exception {
        // The server refuses a watch over a WebSocket without an origin.
        var builder = http.newWebSocketBuilder().header("Origin", server);
        if (protocol != null) {
            builder.subprotocols(protocol);
        }
        var listener = new Socket();
        var uri = URI.create(server.replace("https:", "wss:") + path);
        listener.socket = builder.buildAsync(uri, listener).get(TIMEOUT_SECONDS, SECONDS);
        return listener;
    }

    static String watchPath(String name) {
        return MAPS + "?watch=true&resourceVersion=0&fieldSelector=metadata.name%3D" + name;
    }

    /** Starts a watch, and returns its lines, followed by the reason for its end. */
    BlockingQueue<String> watch(String name) throws Exception {
        var response = http.send(request(watchPath(name)).build(), BodyHandlers.ofLines());
        check(response.statusCode() == 200 && response.version() == Version.HTTP_2, response.toString());
        var lines = new LinkedBlockingQueue<String>();
        CompletableFuture.runAsync(() -> response.body().forEach(lines::add), Client::inBackground)
                .whenComplete((nothing, error) -> lines.add("the watch ended: " + error));
        return lines;
    }

    static void inBackground(Runnable task) {
        var thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
    }

    static String next(BlockingQueue<String> queue) throws Exception {
        return Objects.requireNonNull(queue.poll(TIMEOUT_SECONDS, SECONDS), "nothing arrived");
    }

    static void signal(String name) throws Exception {
        var kill = new ProcessBuilder("sh", "-c", "kill -" + name + " $SERVER_PID").inheritIO();
        check(kill.start().waitFor() == 0, "kill failed");
    }

    static String map(String name, String value) {
        return """
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "%s"}, "data": {"a": "%s"}}
                """.formatted(name, value);
    }

    HttpRequest.Builder request(String path) {
        return HttpRequest.newBuilder(URI.create(server + path)).timeout(Duration.ofSeconds(TIMEOUT_SECONDS));
    }

    HttpRequest.Builder request(String method, String path, String type, String body) {
        return request(path).header("Content-Type", type).method(method, BodyPublishers.ofString(body));
    }

    /** Sends a request, checks the protocol, the status and a part of the body, and returns the body. */
    static String expect(HttpClient client, HttpRequest.Builder builder, int status, String part) throws Exception {
        HttpRequest request = builder.build();
        var response = client.sendAsync(request, BodyHandlers.ofString()).get(TIMEOUT_SECONDS, SECONDS);
        check(response.version() == request.version().orElse(Version.HTTP_2), response + " " + response.version());
        check(response.statusCode() == status, response + " " + response.body());
        contains(response.body(), part);
        return response.body();
    }

    static void contains(String text, String part) {
        check(text.contains(part), "expected " + part + " in " + text);
    }

    static void check(boolean holds, String message) {
        if (!holds) {
            throw new AssertionError(message);
        }
    }

    /** Prepares a client that trusts the kubeconfig's CA, and may present its certificate. */
    HttpClient.Builder client(boolean hasCertificate) throws Exception {
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        store.setCertificateEntry("ca", certificate("certificate-authority-data"));
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        if (hasCertificate) {
            Certificate own = certificate("client-certificate-data");
            String pem = new String(Base64.getDecoder().decode(setting("client-key-data")), UTF_8);
            var der = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.replaceAll("-----.*-----", "")));
            var key = KeyFactory.getInstance(own.getPublicKey().getAlgorithm()).generatePrivate(der);
            store.setKeyEntry("own", key, new char[0], new Certificate[] {own});
        }
        var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(store, new char[0]);
        var context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        return HttpClient.newBuilder().sslContext(context);
    }

    Certificate certificate(String name) throws Exception {
        var pem = new ByteArrayInputStream(Base64.getDecoder().decode(setting(name)));
        return CertificateFactory.getInstance("X.509").generateCertificate(pem);
    }

    String setting(String name) {
        var line = Pattern.compile(" " + name + ": \"?([^\"\\s]+)");
        return line.matcher(kubeconfig).results().findFirst().orElseThrow().group(1);
    }
}
