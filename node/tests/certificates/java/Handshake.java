import java.security.cert.CertPathValidatorException;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/** Prints one line for each local port: "accepted", or why the certificate of its server is rejected. */
public final class Handshake {
    public static void main(String[] ports) throws Exception {
        for (String port : ports) {
            try (var socket = (SSLSocket) SSLSocketFactory.getDefault().createSocket("127.0.0.1", Integer.parseInt(port))) {
                socket.startHandshake();
                System.out.println("accepted");
            } catch (SSLHandshakeException error) {
                System.out.println(reason(error));
            }
        }
    }

    private static String reason(Throwable error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof CertPathValidatorException invalid) {
                return invalid.getReason().toString();
            }
        }
        return error.toString();
    }
}
