package serve

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest/pods"
)

func TestServeAcceptsTheKubernetesArguments(t *testing.T) {
	secrets := map[string]string{"mirrormq/cluster-secret": strings.Repeat("5", 64), "mirrormq/admin-password": "secret"}
	all, err := pods.Read("../../../"+pods.Manifests, "shop", secrets)
	if err != nil {
		t.Fatal(err)
	}
	for i, pod := range all {
		for _, variable := range pod.Env {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv(name, value)
		}
		if pod.Args[0] != "serve" {
			t.Fatalf("%s runs %q, want serve", pod.Name, pod.Args)
		}
		config, err := configOf(t, pod.Args[1:]...)
		if err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf("mirrormq-%d", i); config.Name != want || len(config.Cluster) != len(all) {
			t.Errorf("want %s in a cluster of %d brokers, got %s in %v", want, len(all), config.Name, config.Cluster)
		}
		if config.Data != pod.Data || config.AdminUser == "" || config.AdminPassword != "secret" || config.ClusterSecret == "" {
			t.Errorf("pod %s has its data in %s and the administrator %q; want the pod's volume, an administrator and both secrets", pod.Name, config.Data, config.AdminUser)
		}
		for _, other := range all {
			if address := config.Cluster[other.Name]; address != other.Name+"."+other.Service+".shop.svc:6222" {
				t.Errorf("pod %s lists broker %s at the address %q, want that broker's DNS name", pod.Name, other.Name, address)
			}
		}
	}
}
