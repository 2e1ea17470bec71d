// Package pods interprets the StatefulSet in packaging/kubernetes, so that tests can start its
// brokers without Kubernetes.
package pods

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// Manifests is the path of the manifests from the repository's root.
const Manifests = "packaging/kubernetes/mirrormq.yaml"

// Pod is one broker as Kubernetes would start it.
type Pod struct {
	Name string
	// Args are the arguments after the program's name. Env holds the variables, as NAME=VALUE.
	Args, Env []string
	// User and Group are the ids that the pod runs as. Data is the only directory that the pod can
	// write to; the pod's group id gives it that access.
	User, Group int
	Data        string
	// Service is part of each pod's DNS name: NAME.SERVICE.NAMESPACE.svc.cluster.local.
	Service string
}

// statefulSet holds the fields of a StatefulSet that this package needs.
type statefulSet struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Template    struct {
			Spec struct {
				SecurityContext struct {
					RunAsUser  int `yaml:"runAsUser"`
					RunAsGroup int `yaml:"runAsGroup"`
					FSGroup    int `yaml:"fsGroup"`
				} `yaml:"securityContext"`
				Containers []container
			}
		}
	}
}

type container struct {
	Args         []string
	Env          []variable
	VolumeMounts []struct {
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

type variable struct {
	Name, Value string
	ValueFrom   struct {
		FieldRef struct {
			FieldPath string `yaml:"fieldPath"`
		} `yaml:"fieldRef"`
		SecretKeyRef struct{ Name, Key string } `yaml:"secretKeyRef"`
	} `yaml:"valueFrom"`
}

// Read returns the pods of the StatefulSet in a file. The map of secrets is keyed by NAME/KEY.
func Read(path, namespace string, secrets map[string]string) ([]Pod, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var set statefulSet
		if err := decoder.Decode(&set); errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("%s has no StatefulSet", path)
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if set.Kind == "StatefulSet" {
			return set.pods(namespace, secrets)
		}
	}
}

func (s *statefulSet) pods(namespace string, secrets map[string]string) ([]Pod, error) {
	spec := s.Spec.Template.Spec
	if len(spec.Containers) != 1 || len(spec.Containers[0].VolumeMounts) != 1 {
		return nil, errors.New("a pod must have exactly one container with one volume")
	}
	c, as := spec.Containers[0], spec.SecurityContext
	if as.FSGroup != as.RunAsGroup {
		return nil, errors.New("the pods' fsGroup differs from their runAsGroup")
	}
	var pods []Pod
	for i := range s.Spec.Replicas {
		p := Pod{
			Name: fmt.Sprintf("%s-%d", s.Metadata.Name, i), User: as.RunAsUser, Group: as.RunAsGroup,
			Data: c.VolumeMounts[0].MountPath, Service: s.Spec.ServiceName,
		}
		sources := map[string]string{"field metadata.name": p.Name, "field metadata.namespace": namespace}
		for name, value := range secrets {
			sources["secret "+name] = value
		}
		if err := p.start(c, sources); err != nil {
			return nil, fmt.Errorf("%s: %w", p.Name, err)
		}
		pods = append(pods, p)
	}
	return pods, nil
}

// start expands the container's variables and arguments. A variable may refer to earlier variables.
func (p *Pod) start(c container, sources map[string]string) error {
	known := map[string]string{}
	for _, v := range c.Env {
		value, err := expand(v.Value, known)
		if err != nil {
			return err
		}
		from := ""
		if path := v.ValueFrom.FieldRef.FieldPath; path != "" {
			from = "field " + path
		} else if s := v.ValueFrom.SecretKeyRef; s.Name != "" {
			from = "secret " + s.Name + "/" + s.Key
		}
		if from != "" {
			is := false
			if value, is = sources[from]; !is {
				return fmt.Errorf("%s: there is no %s", v.Name, from)
			}
		}
		known[v.Name] = value
		p.Env = append(p.Env, v.Name+"="+value)
	}
	for _, arg := range c.Args {
		arg, err := expand(arg, known)
		if err != nil {
			return err
		}
		p.Args = append(p.Args, arg)
	}
	return nil
}

var reference = regexp.MustCompile(`\$\$|\$\([-._a-zA-Z0-9]+\)`)

// expand replaces $(NAME) with its value and $$ with $. Kubernetes leaves an unknown name
// unchanged, but expand returns an error, since an unknown name is always a mistake.
func expand(text string, known map[string]string) (string, error) {
	var err error
	text = reference.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}
		value, is := known[found[2:len(found)-1]]
		if !is {
			err = fmt.Errorf("%s is used before it is defined", found)
		}
		return value
	})
	return text, err
}
