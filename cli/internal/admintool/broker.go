package admintool

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// broker is a client for the HTTP API at the address given in the options. It does not use package
// api, because that package offers none of rabbitmqadmin's TLS options.
type broker struct {
	options
	scheme, address string
	client          *http.Client
}

func newBroker(o options) (*broker, error) {
	if _, err := o.number("port"); err != nil {
		return nil, err
	}
	seconds, err := o.number("request_timeout")
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{}
	b := &broker{o, "http", net.JoinHostPort(o["hostname"], o["port"]), &http.Client{Transport: transport, Timeout: time.Duration(seconds) * time.Second}}
	// Don't follow redirects: the client would turn a POST into a GET, and then report success.
	b.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if o.on("ssl") {
		b.scheme = "https"
		transport.TLSClientConfig, err = tlsConfig(o)
	}
	return b, err
}

// maxPEM is the maximum size of a certificate or key file, in bytes.
const maxPEM = 1 << 20

func tlsConfig(o options) (c *tls.Config, err error) {
	c = &tls.Config{MinVersion: tls.VersionTLS12}
	if path := o["ssl_ca_cert_file"]; path != "" {
		if c.RootCAs, err = certificates.ReadAuthorities(path); err != nil {
			return nil, fmt.Errorf("--ssl-ca-cert-file: %w", err)
		}
	}
	if path := o["ssl_key_file"]; path != "" {
		key, keyErr := savedtext.ReadFile(path, maxPEM)
		chain, chainErr := savedtext.ReadFile(cmp.Or(o["ssl_cert_file"], path), maxPEM)
		pair, pairErr := tls.X509KeyPair(chain, key)
		if err := cmp.Or(keyErr, chainErr, pairErr); err != nil {
			return nil, fmt.Errorf("--ssl-cert-file and --ssl-key-file: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	switch {
	case o.on("ssl_insecure"):
		c.InsecureSkipVerify = true
	case o.on("ssl_disable_hostname_verification"):
		c.InsecureSkipVerify = true // Go can't skip just the host name check, so the callback verifies the chain.
		c.VerifyConnection = func(state tls.ConnectionState) error {
			verify := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
			for _, intermediate := range state.PeerCertificates[1:] {
				verify.Intermediates.AddCert(intermediate)
			}
			_, err := state.PeerCertificates[0].Verify(verify)
			return err
		}
	}
	return c, nil
}

// send sends a request, and returns the response's status and body.
func (b *broker) send(ctx context.Context, method, path string, body []byte) (int, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, b.scheme+"://"+b.address+b.options["path_prefix"]+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	r.SetBasicAuth(b.options["username"], b.options["password"])
	r.Header.Set("Content-Type", "application/json")
	response, err := b.client.Do(r)
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		return 0, nil, fmt.Errorf("%s to %s: %w", "Could not connect", b.address, failed.Err)
	} else if err != nil {
		return 0, nil, err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(response.Body, api.MaxAnswer))
	return response.StatusCode, text, err
}
