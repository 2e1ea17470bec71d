package spans

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"iter"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const defaultTimeout = 10 * time.Second

// prefixes begin the names of the exporter's variables. The first usable variable counts.
var prefixes = []string{"OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"}

// environment reads the variables that OpenTelemetry specifies for its SDKs and exporters. As specified, a wrong value
// causes only a warning. No warning shows a header, which may hold a secret.
type environment struct{ logger *slog.Logger }

func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// first calls use with each variable of an option that is set, until a call succeeds.
func (e environment) first(option string, use func(name, value string) error) {
	for _, prefix := range prefixes {
		name := prefix + option
		if variable(name) == "" {
			continue
		}
		err := use(name, variable(name))
		if err == nil {
			return
		}
		e.logger.Warn("ignoring a variable of OpenTelemetry", "variable", name, "err", err)
	}
}

func (e environment) wantsGzip() (wants bool) {
	e.first("COMPRESSION", func(_, value string) error {
		wants = value == "gzip"
		return nil
	})
	return wants
}

// timeout bounds one try. It is at most retryTime, even if the variable asks for no limit.
func (e environment) timeout() time.Duration {
	timeout := defaultTimeout
	e.first("TIMEOUT", func(_, value string) error {
		milliseconds, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err != nil:
			return errors.New("want a number of milliseconds")
		case milliseconds <= 0 || milliseconds > retryTime.Milliseconds():
			timeout = retryTime
		default:
			timeout = time.Duration(milliseconds) * time.Millisecond
		}
		return nil
	})
	return timeout
}

func (e environment) tls() *tls.Config {
	config := &tls.Config{}
	e.first("CERTIFICATE", func(_, path string) error {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM(text) {
			return errors.New("the file holds no certificate in PEM format")
		}
		config.RootCAs = roots
		return nil
	})
	e.first("CLIENT_CERTIFICATE", func(name, path string) error {
		keyName := strings.TrimSuffix(name, "CERTIFICATE") + "KEY"
		if variable(keyName) == "" {
			return errors.New("it needs " + keyName + " too")
		}
		pair, err := tls.LoadX509KeyPair(path, variable(keyName))
		if err == nil {
			config.Certificates = []tls.Certificate{pair}
		}
		return err
	})
	return config
}

func (e environment) header() http.Header {
	// RFC 9110, 5.1 and 5.5. One wrong header would fail every request.
	validName := regexp.MustCompile("^[-!#$%&'*+.^_`|~0-9A-Za-z]+$")
	control := regexp.MustCompile(`[\x00-\x08\x0a-\x1f\x7f]`)
	header := http.Header{"User-Agent": {"mirrormq"}}
	e.first("HEADERS", func(name, _ string) error {
		for key, escaped := range e.pairs(name) {
			value, err := url.PathUnescape(escaped)
			value = strings.TrimSpace(value)
			if err != nil || !validName.MatchString(key) || control.MatchString(value) {
				e.skip(name)
				continue
			}
			header.Set(key, value)
		}
		return nil
	})
	return header
}

// resource returns the attributes that describe the broker.
func (e environment) resource() map[string]string {
	described := map[string]string{}
	for key, escaped := range e.pairs("OTEL_RESOURCE_ATTRIBUTES") {
		value, err := url.PathUnescape(escaped)
		if err != nil {
			value = escaped
		}
		described[key] = value
	}
	described["service.name"] = cmp.Or(variable("OTEL_SERVICE_NAME"), described["service.name"], "mirrormq")
	return described
}

// pairs yields the entries of a variable such as "a=1, b=2".
func (e environment) pairs(name string) iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		for entry := range strings.FieldsFuncSeq(variable(name), func(r rune) bool { return r == ',' }) {
			key, value, found := strings.Cut(entry, "=")
			key = strings.TrimSpace(key)
			if !found || key == "" {
				e.skip(name)
			} else if !yield(key, strings.TrimSpace(value)) {
				return
			}
		}
	}
}

func (e environment) skip(name string) {
	e.logger.Warn("ignoring an entry in a variable of OpenTelemetry: want name=value, with the value percent-encoded", "variable", name)
}
