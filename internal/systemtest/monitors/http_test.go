package monitors

import (
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// requests lists what probes and monitors ask the HTTP port. Each is sent with the right login, a wrong one, and none.
const requests = `GET:/ HEAD:/ GET:/index.html GET:/favicon.ico GET:/api GET:/api/ GET:/api/index.html GET:/cli/ GET:/nothing
	GET:/api/version GET:/api/auth GET:/api/overview HEAD:/api/overview OPTIONS:/api/overview POST:/api/overview GET:/api/nothing
	GET:/api/whoami GET:/api/nodes GET:/api/queues GET:/api/queues/%2f/orders GET:/api/queues/%2f/nothing GET:/api/aliveness-test/%2f
	GET:/api/healthchecks/node GET:/api/health/checks/alarms GET:/api/health/checks/local-alarms GET:/api/health/checks/virtual-hosts
	GET:/api/health/checks/is-in-service GET:/api/health/checks/ready-to-serve-clients GET:/api/health/checks/reached-target-cluster-size
	GET:/api/health/checks/below-node-connection-limit GET:/api/health/checks/metadata-store/initialized
	GET:/api/health/checks/node-is-quorum-critical GET:/api/health/checks/protocol-listener/amqp GET:/api/health/checks/protocol-listener/mqtt
	GET:/api/health/checks/protocol-listener/amqp,mqtt
	GET:/api/health/checks/port-listener/1 GET:/api/health/checks/certificate-expiration/1/months`

// metricsRequests does the same for the port of Prometheus.
const metricsRequests = `GET:/metrics HEAD:/metrics GET:/metrics/ GET:/metrics/per-object GET:/metrics/detailed GET:/metrics/nothing GET:/`

// answersOf returns the status and the headers of each answer.
func answersOf(t *testing.T, s *subject) view {
	v := view{}
	for request := range strings.FieldsSeq(requests) {
		for login, password := range map[string]string{"right": "guest", "wrong": "other", "none": ""} {
			if login != "wrong" || request == "GET:/api/overview" { // Many wrong passwords would slow the logins down.
				v.ask(t, login+" "+request, s.HTTPURL(), request, password)
			}
		}
	}
	for request := range strings.FieldsSeq(metricsRequests) {
		v.ask(t, "metrics "+request, s.metrics, request, "")
	}
	return v
}

func (v view) ask(t *testing.T, key, root, request, password string) {
	method, path, _ := strings.Cut(request, ":")
	r, err := http.NewRequestWithContext(t.Context(), method, root+path, nil)
	testsupport.Must(t, err)
	r.Header.Set("Accept", "*/*")
	if password != "" {
		r.SetBasicAuth("guest", password)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	response, err := client.Do(r)
	testsupport.Must(t, err)
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	testsupport.Must(t, err)
	v[key+" status"] = strconv.Itoa(response.StatusCode)
	for name := range response.Header {
		value := response.Header.Get(name)
		switch name {
		case "Date", "Content-Length", "Connection": // They describe the transfer.
		case "Content-Type":
			v[key+" "+name], _, _ = mime.ParseMediaType(value)
		default:
			v[key+" "+name] = value
		}
	}
}
