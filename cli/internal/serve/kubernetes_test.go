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
		if want := fmt.Sprintf("mirrormq-%d", i); config.Name != want || config.ClusterSize != len(all) {
			t.Errorf("want %s in a cluster of %d brokers, got %s in one of %d", want, len(all), config.Name, config.ClusterSize)
		}
		if config.Data != pod.Data || config.AdminUser == "" || config.AdminPassword != "secret" || config.ClusterSecret == "" {
			t.Errorf("pod %s has its data in %s and the administrator %q; want the pod's volume, an administrator and both secrets", pod.Name, config.Data, config.AdminUser)
		}
		if config.Discover != pod.Name+"."+pod.Service+".shop.svc:6222" {
			t.Errorf("pod %s has the address %q, want its DNS name", pod.Name, config.Discover)
		}
	}
}
