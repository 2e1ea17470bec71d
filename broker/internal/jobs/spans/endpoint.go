package spans

import (
	"cmp"
	"errors"
	"log/slog"
	"net/url"
	"strings"
)

// tracesPath is what OTLP/HTTP appends to a collector's base URL.
const tracesPath = "/v1/traces"

// CheckEndpoint accepts "" too. Its error leaves the URL out, which may hold a secret.
func CheckEndpoint(endpoint string) error {
	u, err := url.Parse(endpoint)
	switch {
	case endpoint == "":
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "":
		return errors.New("the collector: want the URL of its OTLP/HTTP port, such as http://localhost:4318")
	case u.User != nil || u.RawQuery != "":
		return errors.New("the collector's URL takes no login and no query: put credentials into OTEL_EXPORTER_OTLP_HEADERS")
	}
	return nil
}

// URL returns where spans go, or "" for nowhere. The user's endpoint, which CheckEndpoint has accepted, takes precedence
// over the variables. Without a path, or with a final slash, it is a base URL. Otherwise it is the whole URL.
func URL(endpoint string, logger *slog.Logger) string {
	if endpoint == "" {
		return urlFromVariables(logger)
	}
	u, _ := url.Parse(endpoint) // CheckEndpoint has parsed it.
	if u.Path != "" && !strings.HasSuffix(u.Path, "/") {
		return endpoint
	}
	return strings.TrimSuffix(strings.TrimSuffix(endpoint, "/"), tracesPath) + tracesPath
}

// urlFromVariables returns the URL that OpenTelemetry's variables name, or "". As specified, the variable for
// traces is the whole URL, and the general one is a base URL. They name no usable collector if they select gRPC.
func urlFromVariables(logger *slog.Logger) (endpoint string) {
	if cmp.Or(variable(prefixes[0]+"PROTOCOL"), variable(prefixes[1]+"PROTOCOL")) == "grpc" {
		return ""
	}
	environment{logger}.first("ENDPOINT", func(name, value string) error {
		if err := CheckEndpoint(value); err != nil {
			return err
		}
		endpoint = value
		if !strings.HasPrefix(name, prefixes[0]) {
			endpoint = strings.TrimSuffix(value, "/") + tracesPath
		}
		return nil
	})
	return endpoint
}
