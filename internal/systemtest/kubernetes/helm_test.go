package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/pods"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// objects parses manifests, and keys them by their kind and metadata.
func objects(t *testing.T, text string) map[string]any {
	all := map[string]any{}
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var object map[string]any
		err := decoder.Decode(&object)
		if err == io.EOF {
			return all
		}
		testsupport.Must(t, err)
		all[fmt.Sprint(object["kind"], object["metadata"])] = object
	}
}

func TestHelmRendersThePlainManifest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.run("helm lint --strict --set image=mirrormq,monitor.enabled=true " + chart)
	text := s.run("helm template mirrormq --set image=mirrormq " + chart)
	text = regexp.MustCompile(`.*(managed-by|helm.sh/chart): .*\n`).ReplaceAllString(text, "")
	if !reflect.DeepEqual(objects(t, text), objects(t, s.run("cat "+pods.Manifests))) {
		t.Errorf("want the objects of %s, got\n%s", pods.Manifests, text)
	}
}

func TestGrowingAndShrinkingTheChart(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.follow("The Helm chart", 0, "--set", "--set replicas=1 --set")
	l := s.startLoad(1)
	s.follow("Growing", 1, "replicas=5", "replicas=3")
	l.settle(3)
	s.follow("Growing", 1)
	l.settle(5)

	forgetful := s.block("The Helm chart", 1, "--reuse-values", "")
	s.expectFailure(forgetful, "replicas: 3 would drop mirrormq-3, mirrormq-4", "set replicas=5")
	s.run("kubectl delete --wait=false pvc/data-mirrormq-4") // A ready broker is a member, whatever its volume.
	s.expectFailure(forgetful, "replicas: 3 would drop mirrormq-3, mirrormq-4")
	s.follow("The Helm chart", 1)
	l.settle(5)

	s.follow("Shrinking", 1)
	l.settle(3)
	s.run("kubectl wait --for delete pvc/data-mirrormq-3 pvc/data-mirrormq-4 --timeout 2m")
	s.expectFailure("helm upgrade mirrormq "+chart+" --reuse-values --set replicas=2", "would drop mirrormq-2,")
	l.finish()
}

func TestHelmRefusesWrongValues(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for value, want := range map[string]string{
		"replicaCount=5":                          "'replicaCount' not allowed",
		"tls.secretName=tls":                      "'secretName' not allowed",
		"service.type=Public":                     "/service/type",
		"replicas=65":                             "/replicas",
		"config.cluster-size=5":                   "the chart sets the flag --cluster-size",
		`podLabels.app\.kubernetes\.io/name=shop`: "the chart sets app.kubernetes.io/name",
	} {
		s.expectFailure("helm template mirrormq "+chart+" --set image=mirrormq --set '"+value+"'", want)
	}
}

func TestAConfigurationAndDefinitions(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.follow("The Helm chart", 0, "--set", "--set replicas=1 --set")
	s.write("definitions.json", `{"vhosts": [{"name": "defined"}]}`)
	expectLimit := func(bytes string) {
		s.awaitCluster(1)
		var nodes []struct {
			Limit json.Number `json:"disk_free_limit"`
		}
		testsupport.Must(t, s.api(0).Get(t.Context(), "/api/nodes", &nodes))
		if got := fmt.Sprint(nodes); got != "[{"+bytes+"}]" {
			t.Errorf("got the limits %s for free disk space, want %s", got, bytes)
		}
	}
	s.follow("Configuration and definitions", 0)
	expectLimit("1073741824")
	testsupport.ExpectText(t, "the vhosts", s.run("kubectl exec mirrormq-0 -- mirrormq vhost list"), "defined")
	s.follow("The Helm chart", 1, "--set", "--set config.disk-free-limit=1MiB --set")
	expectLimit("1048576")
}

// monitorKind lets Kubernetes store a PodMonitor without Prometheus's operator.
const monitorKind = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: podmonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: PodMonitor, plural: podmonitors}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`

const otherValues = `
zones: true
storage: {size: 1Gi, class: local}
imagePullSecrets: [{name: registry}]
monitor: {enabled: true, labels: {release: prometheus}}
env: [{name: MIRRORMQ_LOG_FORMAT, value: json}]
`

func TestTheChartWithTLSListenersAndZones(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.issueCertificate()
	s.write("kind.yaml", monitorKind)
	s.write("values.yaml", otherValues)
	s.run("kubectl apply -f kind.yaml; kubectl wait --for condition=Established -f kind.yaml")
	s.createInZones("0 1 2", func() { s.follow("TLS", 0, "helm install", "helm install -f values.yaml", "mqtts}", "mqtts,stomp}") })
	l := s.startLoad(3)
	status := s.run("kubectl exec mirrormq-0 -- mirrormq status")
	for pod := range 3 {
		testsupport.ExpectText(t, "the status", status, fmt.Sprint("zone-", pod))
	}
	testsupport.ExpectText(t, "the log", s.run("kubectl logs mirrormq-0"), `"level":"INFO"`)
	testsupport.ExpectText(t, "the claims", s.run("kubectl get pvc -o jsonpath={..requests.storage}"), "1Gi 1Gi 1Gi")
	s.checkListeners()
	s.checkMonitor()
	s.createInZones("3", func() { s.run("kubectl scale statefulset/mirrormq --replicas 4") })
	l.settle(4)
	l.finish()
}

// createInZones labels new pods as nodes in different zones would. The chart's pods can't start meanwhile,
// because the only node has no zone.
func (s *site) createInZones(numbers string, create func()) {
	s.run("kubectl label node node topology.kubernetes.io/zone-")
	create()
	s.run("for n in " + numbers + `; do
			kubectl wait --for create pod/mirrormq-$n --timeout 5m
			kubectl label pod mirrormq-$n topology.kubernetes.io/zone=zone-$n
		done
		kubectl label node node topology.kubernetes.io/zone=zone-0`)
}

func (s *site) issueCertificate() {
	s.run(`issue() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$1 -keyout $1.key -out $1.crt "${@:2}"; }
		issue ca
		issue tls -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
			-addext 'subjectAltName=DNS:mirrormq,DNS:*.mirrormq-brokers.` + s.namespace + ".svc'")
	s.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: service}
	s.tls.RootCAs.AppendCertsFromPEM([]byte(s.run("cat ca.crt")))
}

func (s *site) checkListeners() {
	for port, isSecure := range map[string]bool{"15671": true, "8883": true, "61613": false} {
		wait.Until(s.t, "the Service's port "+port, func() error {
			c, err := s.dial(service, port)
			if err != nil {
				return err
			}
			defer c.Close()
			if !isSecure {
				return nil
			}
			return tls.Client(c, s.tls).HandshakeContext(s.t.Context())
		})
	}
	if c, err := s.dial(podName(0), "5672"); err == nil {
		c.Close()
		s.t.Error("a pod accepts plain AMQP, which is not among the listeners")
	}
}

// checkMonitor scrapes a pod as the PodMonitor says.
func (s *site) checkMonitor() {
	get := "kubectl get podmonitors -l release=prometheus -o "
	selector := s.run(get + `go-template='{{range $k, $v := (index .items 0).spec.selector.matchLabels}}{{$k}}={{$v}}{{end}}'`)
	for i, want := range []string{"\nmirrormq_", "\nrabbitmq_"} {
		port, path, _ := strings.Cut(s.run(get+fmt.Sprintf("jsonpath='{range ..podMetricsEndpoints[%d]}{.port} {.path}{end}'", i)), " ")
		address := s.run(fmt.Sprintf(`kubectl get pods -l %s -o jsonpath='{.items[0].status.podIP}:`+
			`{.items[0].spec.containers[0].ports[?(@.name==%q)].containerPort}'`, selector, port))
		var metrics string
		testsupport.Must(s.t, systemtest.API{URL: "http://" + address}.Get(s.t.Context(), path, &metrics))
		testsupport.ExpectText(s.t, "the metrics at the port "+port, metrics, want)
	}
}
