// Package kubernetes tests the Helm chart and the plain manifest, and generates the manifest from the chart.
//
// `make suite NAME=kubernetes` runs the tests on the node of a real Kubernetes, where the pods' addresses
// and names are in reach. Each scenario has its own namespace under restricted pod security, and takes its
// commands from docs/start/kubernetes.md. Meanwhile clients publish at the Service and at every pod. Each confirmed
// message must arrive, and no pod may serve clients without knowing their queues, as a second cluster would.
package kubernetes
