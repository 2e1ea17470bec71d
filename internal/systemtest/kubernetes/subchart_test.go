package kubernetes

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// wrap makes the site's chart a subchart of the chart in the folder parent.
func (s *site) wrap() {
	s.run(`rm -rf parent/charts; mkdir -p parent/charts parent/templates; cp -r ` + chart + ` parent/charts/mirrormq
		echo '{apiVersion: v2, name: parent, version: 1.0.0}' >parent/Chart.yaml`)
}

// application is a Service and a pod that have only their release's name. The pod has a broker's port.
const application = `
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {selector: {app.kubernetes.io/name: shop}, ports: [{name: web, port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app.kubernetes.io/name: shop, app.kubernetes.io/instance: shop}}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: web
      image: localhost/pause:1
      ports: [{name: amqp, containerPort: 5672}, {name: backbone, containerPort: 6222}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
`

const subchartValues = `
global: {team: sales}
mirrormq:
  image: localhost/mirrormq:new
  imagePullPolicy: Never
  auth: {existingSecret: logins, passwordKey: password, clusterSecretKey: cookie}
  env: [{name: MIRRORMQ_ADMIN_USER, value: root}]
  envFrom: [{configMapRef: {name: settings}}]
  service: {type: NodePort, annotations: {example.com/team: sales}}
  podAnnotations: {example.com/team: sales}
  podLabels: {team: sales}
  nodeSelector: {kubernetes.io/hostname: node}
  tolerations: [{key: example.com/brokers, operator: Exists}]
  affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
    {matchExpressions: [{key: kubernetes.io/os, operator: In, values: [linux]}]}]}}}
  extraVolumes: [{name: more, configMap: {name: more}}]
  extraVolumeMounts: [{name: more, mountPath: /etc/more}]
`

func TestTheChartAsASubchart(t *testing.T) {
	t.Parallel()
	s := newNamedSite(t, "shop-mirrormq")
	s.user, s.password = "root", "of-my-own"
	s.wrap()
	s.write("parent/templates/shop.yaml", application)
	s.write("parent/values.yaml", subchartValues)
	s.run(`kubectl create secret generic logins --from-literal password=of-my-own --from-literal cookie=$(openssl rand -hex 32)
		kubectl create configmap settings --from-literal MIRRORMQ_LOAD_DEFINITIONS=/etc/more
		kubectl create configmap more --from-literal more.json='{"vhosts": [{"name": "mounted"}]}'
		helm install shop parent`)
	l := s.startLoad(3)
	for name, want := range map[string]string{
		"shop":                  "web",
		"shop-mirrormq":         "shop-mirrormq-0 shop-mirrormq-1 shop-mirrormq-2",
		"shop-mirrormq-brokers": "shop-mirrormq-0 shop-mirrormq-1 shop-mirrormq-2",
	} {
		got := s.run("kubectl get endpointslices -l kubernetes.io/service-name=" + name + " -o jsonpath={..targetRef.name} | xargs -n1 | sort | xargs")
		if got != want {
			t.Errorf("the Service %s selects %q, want %q", name, got, want)
		}
	}
	for command, want := range map[string]string{
		"exec shop-mirrormq-0 -- mirrormq vhost list":                                          "mounted",
		"get service shop-mirrormq -o jsonpath='{.spec.type} {..example\\.com/team}'":          "NodePort sales",
		"get pods -l team=sales -o jsonpath={..example\\\\.com/team}":                          "sales sales sales",
		"get pod shop-mirrormq-0 -o jsonpath='{.spec.tolerations[0].key} {..imagePullPolicy}'": "example.com/brokers Never",
		"get pod shop-mirrormq-0 -o jsonpath={.spec.nodeSelector}":                             `"node"`,
		"get pod shop-mirrormq-0 -o jsonpath='{..matchExpressions[0].key} {..topologyKey}'":    "kubernetes.io/os kubernetes.io/hostname",
	} {
		testsupport.ExpectText(t, "kubectl "+command, s.run("kubectl "+command), want)
	}
	l.finish()
}

// releasedValues are values that the last release's chart knows.
const releasedValues = `{image: "localhost/mirrormq:released", storage: {size: 1Gi}, listeners: [amqp, http, mqtt],
  env: [{name: MIRRORMQ_LOG_FORMAT, value: json}]}`

func TestAnUpgradeOfTheReleasedChart(t *testing.T) {
	t.Parallel()
	s := newReleasedSite(t, "orders")
	s.write("values.yaml", releasedValues)
	s.run("helm install orders " + chart + " -f values.yaml")
	s.upgradeInPlace(func() {
		s.expectFailure("helm upgrade orders "+chart+" --reuse-values --set fullnameOverride=queue", "would change from orders to queue")
		s.follow("The Helm chart", 1, "upgrade mirrormq", "upgrade orders", "statefulset/mirrormq", "statefulset/orders")
	})
}

func TestAnUpgradeOfTheReleasedSubchart(t *testing.T) {
	t.Parallel()
	s := newReleasedSite(t, "orders")
	s.wrap()
	s.write("parent/values.yaml", "mirrormq: "+releasedValues)
	// The chart of 0.5.0 gave a subchart this name. An upgrade must keep it without the override.
	s.run("helm install orders parent --set mirrormq.fullnameOverride=orders")
	s.upgradeInPlace(func() {
		s.wrap()
		// The second upgrade finds a StatefulSet with the new labels.
		s.run(strings.Repeat("helm upgrade orders parent --set mirrormq.image=localhost/mirrormq:new\n", 2))
		s.run("kubectl rollout status statefulset/orders")
	})
}

// upgradeInPlace upgrades a cluster with releasedValues under load. It must keep its objects and its values.
func (s *site) upgradeInPlace(upgrade func()) {
	l := s.startLoad(3)
	const list = "kubectl get statefulsets,services,pdb,pvc -o custom-columns=:kind,:metadata.name,:metadata.uid,:spec.ports[*].port"
	before := s.run(list)
	s.copyPackaging(root)
	upgrade()
	l.settle(3)
	s.expectNewImage()
	if after := s.run(list); after != before {
		s.t.Errorf("after the upgrade, got the objects\n%s\nwant\n%s", after, before)
	}
	testsupport.ExpectText(s.t, "the log", s.run("kubectl logs orders-0"), `"level":"INFO"`)
	s.run("kubectl exec orders-0 -- mirrormq status")
	l.finish()
}
