package image

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// service has the keys of a compose service that the tests know. Any other key fails the test.
type service struct {
	Image, Build, Hostname, User string
	Entrypoint, Command          []string
	Environment                  map[string]string
	Ports, Volumes               []string
	Healthcheck                  struct {
		Test     []string
		Interval string // The tests poll faster.
	}
	ReadOnly        bool                                  `yaml:"read_only"`
	DependsOn       map[string]struct{ Condition string } `yaml:"depends_on"`
	PostStart       []struct{ Command []string }          `yaml:"post_start"`
	Restart         string                                `yaml:"restart"`           // The tests restart containers themselves.
	StopGracePeriod string                                `yaml:"stop_grace_period"` // The tests never kill a stopping container.
}

// project is a compose file with its directory, network and volumes.
type project struct {
	t   *testing.T
	dir string
	// number makes the project's network unique: 10.NUMBER.0.0/24, in which the test is host 1.
	number     int32
	services   map[string]service
	addresses  map[string]string
	containers map[string]*container
}

var projects, containers atomic.Int32

// newProject returns a project with an empty directory. It skips the test if containers can't run.
func newProject(t *testing.T) *project {
	t.Helper()
	systemtest.Suite(t)
	if obstacle != "" {
		testsupport.Impossible(t, obstacle)
	}
	t.Parallel()
	p := &project{t: t, number: projects.Add(1), addresses: map[string]string{}}
	p.dir = fmt.Sprintf("%s/project%d", work, p.number)
	must(t, os.Mkdir(p.dir, 0o755))
	return p
}

// fromTestdata returns the project in a directory of testdata.
func fromTestdata(t *testing.T, name string) *project {
	t.Helper()
	p := newProject(t)
	must(t, os.CopyFS(p.dir, os.DirFS("testdata/"+name)))
	text, err := os.ReadFile(p.dir + "/compose.yaml")
	must(t, err)
	p.read(string(text), nil)
	return p
}

// fromManual returns the project below a heading of docs/start/containers.md, with the variables of .env.
func fromManual(t *testing.T, heading string, variables map[string]string) *project {
	t.Helper()
	p := newProject(t)
	page, err := os.ReadFile("../../../docs/start/containers.md")
	must(t, err)
	_, text, _ := strings.Cut(string(page), "\n### "+heading+"\n")
	_, text, _ = strings.Cut(text, "```yaml\n")
	text, _, found := strings.Cut(text, "```")
	if !found {
		t.Fatalf("docs/start/containers.md has no compose file below %q", heading)
	}
	p.read(text, variables)
	return p
}

// read parses the compose file and creates its network.
func (p *project) read(text string, variables map[string]string) {
	p.t.Helper()
	decoder := yaml.NewDecoder(strings.NewReader(os.Expand(text, func(name string) string {
		name, _, _ = strings.Cut(name, ":?")
		if name == "$" {
			return name
		} else if variables[name] == "" {
			p.t.Fatalf("the compose file uses the variable %s, which is not set", name)
		}
		return variables[name]
	})))
	decoder.KnownFields(true)
	var file struct {
		Services map[string]service
		Volumes  map[string]any
		Shared   service `yaml:"x-broker"`
	}
	must(p.t, decoder.Decode(&file))
	p.services = file.Services
	bridge := fmt.Sprint("bridge", p.number)
	p.ip("link add %s up type bridge", bridge)
	p.ip("address add 10.%d.0.1/24 dev %s", p.number, bridge)
	for name, s := range base.InKeyOrder(p.services) {
		for _, volume := range s.Volumes {
			source, _, _ := strings.Cut(volume, ":")
			if _, declared := file.Volumes[source]; !declared && !strings.HasPrefix(source, "./") {
				p.t.Fatalf("%s uses the volume %s, which the compose file doesn't declare", name, source)
			}
		}
		p.addresses[name] = fmt.Sprintf("10.%d.0.%d", p.number, len(p.addresses)+2)
		network := p.network(name)
		p.ip("netns add %s", network)
		p.ip("link add %s up master %s type veth peer name eth0 netns %[1]s", network, bridge)
		p.ip("-n %s address add %s/24 dev eth0", network, p.addresses[name])
		p.ip("-n %s link set eth0 up", network)
		p.ip("-n %s link set lo up", network)
	}
}

func (p *project) ip(format string, args ...any) {
	p.t.Helper()
	must(p.t, run(strings.Fields("ip "+fmt.Sprintf(format, args...))...))
}

func (p *project) network(service string) string { return fmt.Sprint(service, p.number) }

// up starts a new container for each service. Named volumes keep their content from an earlier call.
func (p *project) up() map[string]*container {
	p.t.Helper()
	p.containers = map[string]*container{}
	for name := range base.InKeyOrder(p.services) {
		p.start(name)
	}
	return p.containers
}

// start starts a service after its dependencies, unless it runs already.
func (p *project) start(name string) *container {
	p.t.Helper()
	if c := p.containers[name]; c != nil {
		return c
	}
	s := p.services[name]
	for other, needs := range s.DependsOn {
		dependency := p.start(other)
		if needs.Condition == "service_healthy" {
			dependency.healthy()
		}
	}
	c := p.create(name)
	p.containers[name] = c
	c.boot()
	for _, hook := range s.PostStart {
		c.await("a running container", func() error { _, err := c.try("true"); return err })
		if out, err := c.try(hook.Command...); err != nil {
			p.t.Fatalf("the hook %q failed: %v\n%s", hook.Command, err, out)
		}
	}
	return c
}

// create returns a new container for a service. If the compose file sets no host name, each
// container gets a different host name.
func (p *project) create(name string) *container {
	p.t.Helper()
	s := p.services[name]
	c := &container{t: p.t, imageConfig: built, service: s, network: p.network(name), address: p.addresses[name]}
	c.Env, c.hostname = slices.Clone(c.Env), cmp.Or(s.Hostname, fmt.Sprintf("3f9c%08x", containers.Add(1)))
	c.mountRoot()
	hosts := "127.0.0.1 localhost\n::1 localhost\n" + c.address + " " + c.hostname + "\n"
	for other, address := range p.addresses {
		hosts += address + " " + other + "\n"
	}
	must(p.t, os.WriteFile(c.root+"/etc/hosts", []byte(hosts), 0o644))
	if s.Build != "" {
		c.build(filepath.Join(p.dir, s.Build))
	} else {
		c.checkName(s.Image)
	}
	if s.Entrypoint != nil {
		c.Entrypoint, c.Cmd = s.Entrypoint, nil
	}
	if s.Command != nil {
		c.Cmd = s.Command
	}
	if s.Healthcheck.Test != nil {
		c.Healthcheck.Test = s.Healthcheck.Test
	}
	c.User = cmp.Or(s.User, c.User)
	for name, value := range s.Environment {
		c.Env = append(c.Env, name+"="+value)
	}
	p.mountVolumes(c)
	if s.ReadOnly {
		c.protect(c.root)
	}
	return c
}

// mountVolumes mounts the image's anonymous volumes, and the service's volumes over them. A new
// volume starts as a copy of the image's directory. If a service mounts a directory of the project
// that does not exist, the directory is created with root as its owner.
func (p *project) mountVolumes(c *container) {
	p.t.Helper()
	var volumes []string
	for target := range c.Volumes {
		volumes = append(volumes, filepath.Base(c.dir)+":"+target)
	}
	for _, volume := range append(volumes, c.service.Volumes...) {
		parts := strings.Split(volume, ":")
		source, target := filepath.Join(p.dir, parts[0]), parts[1]
		if _, err := os.Stat(source); err != nil && strings.HasPrefix(volume, "./") {
			must(p.t, os.Mkdir(source, 0o755))
		} else if err != nil {
			must(p.t, os.MkdirAll(c.root+target, 0o755), run("cp", "-a", c.root+target, source))
		}
		c.bind(source, target, strings.HasSuffix(volume, ":ro"))
	}
}
