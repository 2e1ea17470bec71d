package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// manifests holds the objects of kubernetes/mirrormq.yaml, by kind.
type manifests struct {
	services []*core.Service
	budget   *policy.PodDisruptionBudget
	set      *apps.StatefulSet
}

// readManifests parses the manifests, and rejects fields that Kubernetes doesn't know.
func readManifests(t *testing.T) (m manifests) {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{apps.AddToScheme, core.AddToScheme, policy.AddToScheme} {
		must(t, add(scheme))
	}
	file, err := os.Open("kubernetes/mirrormq.yaml")
	must(t, err)
	documents := yaml.NewDocumentDecoder(file)
	defer documents.Close()
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	for text := make([]byte, 1<<20); ; {
		n, err := documents.Read(text)
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		object, _, err := decoder.Decode(text[:n], nil, nil)
		if err != nil {
			t.Fatalf("invalid manifest: %v in\n%s", err, text[:n])
		}
		switch object := object.(type) {
		case *core.Service:
			m.services = append(m.services, object)
		case *policy.PodDisruptionBudget:
			m.budget = object
		case *apps.StatefulSet:
			m.set = object
		default:
			t.Errorf("no test checks manifests of type %T", object)
		}
	}
	if len(m.services) != 2 || m.budget == nil || m.set == nil {
		t.Fatalf("want 2 services, a disruption budget and a stateful set, got %+v", m)
	}
	return m
}

func TestManifestReferencesResolve(t *testing.T) {
	m := readManifests(t)
	spec := m.set.Spec
	pod, container := labels.Set(spec.Template.Labels), spec.Template.Spec.Containers[0]
	var ports []string
	for _, p := range container.Ports {
		ports = append(ports, p.Name)
	}
	for _, s := range m.services {
		if !labels.SelectorFromSet(s.Spec.Selector).Matches(pod) {
			t.Errorf("service %s selects no pods", s.Name)
		}
		for _, p := range s.Spec.Ports {
			if !slices.Contains(ports, p.TargetPort.StrVal) {
				t.Errorf("service %s targets port %q, which the container does not have", s.Name, p.TargetPort.StrVal)
			}
		}
		// Brokers must be able to find pods that are not ready. Clients must not find such pods.
		if own := s.Name == spec.ServiceName; own != (s.Spec.ClusterIP == core.ClusterIPNone) || own != s.Spec.PublishNotReadyAddresses {
			t.Errorf("service %s: provides pod DNS names = %v, cluster IP = %q, publishes unready pods = %v; a service must be headless and publish unready pods if, and only if, it provides pod DNS names", s.Name, own, s.Spec.ClusterIP, s.Spec.PublishNotReadyAddresses)
		}
	}
	// The pods must start in parallel, because the first broker is not ready until a second broker runs.
	if spec.PodManagementPolicy != apps.ParallelPodManagement {
		t.Errorf("the pod management policy is %q, want Parallel", spec.PodManagementPolicy)
	}
	if !slices.ContainsFunc(m.services, func(s *core.Service) bool { return s.Name == spec.ServiceName }) {
		t.Errorf("there is no service %s", spec.ServiceName)
	}
	for what, selector := range map[string]map[string]string{"StatefulSet": spec.Selector.MatchLabels, "budget": m.budget.Spec.Selector.MatchLabels} {
		if !labels.SelectorFromSet(selector).Matches(pod) {
			t.Errorf("the %s selects no pods", what)
		}
	}
	for _, term := range spec.Template.Spec.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution {
		if !labels.SelectorFromSet(term.PodAffinityTerm.LabelSelector.MatchLabels).Matches(pod) {
			t.Errorf("the anti-affinity rule for %s does not select the broker's pods", term.PodAffinityTerm.TopologyKey)
		}
	}
	for _, mount := range container.VolumeMounts {
		if !slices.ContainsFunc(spec.VolumeClaimTemplates, func(c core.PersistentVolumeClaim) bool { return c.Name == mount.Name }) {
			t.Errorf("there is no volume %s", mount.Name)
		}
	}
}

func TestKubernetesSettingsMatchTheImage(t *testing.T) {
	config := plainConfig()
	spec := readManifests(t).set.Spec.Template.Spec
	container, as := spec.Containers[0], spec.SecurityContext
	if runs := fmt.Sprintf("%d:%d", *as.RunAsUser, *as.RunAsGroup); runs != config.User || *as.FSGroup != *as.RunAsGroup {
		t.Errorf("the pod runs as %s and its volume belongs to group %d; want both to match the image's user %s", runs, *as.FSGroup, config.User)
	}
	if len(container.Command) > 0 || container.Args[0] != config.Cmd[0] {
		t.Errorf("the container runs %q %q, want the image's command %q %q", container.Command, container.Args, config.Entrypoint, config.Cmd)
	}
	for _, mount := range container.VolumeMounts {
		if _, is := config.Volumes[mount.MountPath]; !is {
			t.Errorf("the image declares no volume at %s", mount.MountPath)
		}
	}
}

func TestKubernetesDoesNotKillBrokersTooEarly(t *testing.T) {
	spec := readManifests(t).set.Spec
	container := spec.Template.Spec.Containers[0]
	for _, probe := range []struct {
		name, path string
		*core.Probe
	}{
		{"startup", "/startedz", container.StartupProbe},
		// The liveness probe must not use /readyz. That check fails on all brokers when there is no
		// majority, and killing the brokers would prolong the outage.
		{"liveness", "/healthz", container.LivenessProbe},
		{"readiness", "/readyz", container.ReadinessProbe},
	} {
		port := probe.HTTPGet.Port.StrVal
		if probe.HTTPGet.Path != probe.path || !slices.ContainsFunc(container.Ports, func(p core.ContainerPort) bool { return p.Name == port && p.ContainerPort == 15672 }) {
			t.Errorf("the %s probe requests %s at port %q, want %s at 15672", probe.name, probe.HTTPGet.Path, port, probe.path)
		}
	}
	at := slices.IndexFunc(container.Args, func(arg string) bool { return strings.HasPrefix(arg, "--stop-timeout=") })
	if at < 0 {
		t.Fatal("the container's arguments lack --stop-timeout")
	}
	stop, err := time.ParseDuration(strings.TrimPrefix(container.Args[at], "--stop-timeout="))
	if grace := time.Duration(*spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second; err != nil || grace <= stop {
		t.Errorf("the stop timeout is %v and the grace period is %v (parse error: %v), want a grace period longer than the timeout", stop, grace, err)
	}
	// The kernel may kill a broker that relies on more memory than the pod has reserved.
	if limits, requests := container.Resources.Limits, container.Resources.Requests; limits.Memory().IsZero() || !limits.Memory().Equal(*requests.Memory()) || !limits.Cpu().IsZero() {
		t.Errorf("the container has limits %v and requests %v; want a memory limit equal to the request, and no CPU limit", limits, requests)
	}
}
