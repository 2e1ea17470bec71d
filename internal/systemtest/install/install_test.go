// Package install tests that the program and the SDK can be installed as users install them: with the
// go command, outside of the checkout.
package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

const (
	modulePath = "github.com/mirrormq/mirrormq"
	// release is the tag that the test installs. It is constant, so that Go's build cache works
	// across runs.
	release = "v0.99.0"
)

// The tests run go.
func init() { isolate.AdmitTools() }

func TestGoInstallsTheProgramAndTheSDK(t *testing.T) {
	u := newUser(t)
	origin := repository(t, u)
	u.environment = append(u.environment, "GONOPROXY="+modulePath,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+origin+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+modulePath)
	installs(t, u, "git")

	u.environment = append(u.environment, "GONOPROXY=none", "GOPROXY=file://"+proxy(t, u)+","+u.dependencies)
	installs(t, u, "a proxy")

	page, err := os.ReadFile("../../../docs/messaging/sdk.md")
	testsupport.Must(t, err)
	u.run(t, "go", "mod", "init", "hello")
	gets := regexp.MustCompile("go get [^`\n]+").FindAllString(string(page), -1)
	if len(gets) == 0 {
		t.Error("docs/messaging/sdk.md has no go get command")
	}
	for _, get := range gets {
		u.run(t, strings.Fields(get)...)
	}
	_, program, found := strings.Cut(string(page), "```go\npackage main\n")
	program, _, ended := strings.Cut(program, "```")
	const urls = `"amqp://127.0.0.1:5672,amqp://127.0.0.1:5673"`
	if !found || !ended || !strings.Contains(program, urls) {
		t.Fatal("docs/messaging/sdk.md has no complete program that uses the URLs of `make run`")
	}
	program = "package main\n" + strings.Replace(program, urls, `"`+mirrormqtest.Start(t).URL()+`"`, 1)
	testsupport.Must(t, os.WriteFile(filepath.Join(u.home, "main.go"), []byte(program), 0o600))
	testsupport.ExpectText(t, "the guide's first program", u.run(t, "go", "run", "."), "order 1\n")

	installsFromAClone(t, u, origin)
}

// installs fetches the newest release with Go, and runs the program. The manual can't show this
// command before a release is published, but the module must already allow it.
func installs(t *testing.T, u *user, from string) {
	t.Helper()
	u.run(t, "go", "install", modulePath+"@latest")
	program := filepath.Join(u.home, "bin", "mirrormq")
	if said := u.run(t, program, "version"); !strings.HasPrefix(said, "mirrormq "+release[1:]+" ") {
		t.Errorf("release %s, installed from %s, prints %q, want its own version", release, from, said)
	}
	testsupport.Must(t, os.Remove(program))
}

// installsFromAClone runs the manual's commands for Go in a clone without tags.
func installsFromAClone(t *testing.T, u *user, origin string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/start/install.md")
	testsupport.Must(t, err)
	_, commands, _ := strings.Cut(string(page), "\n## With Go\n")
	_, commands, found := strings.Cut(commands, "```\n")
	install, commands, _ := strings.Cut(commands, "\n")
	serve, _, ended := strings.Cut(commands, "\n```")
	if !found || !ended || !strings.Contains(serve, "mirrormq serve ") {
		t.Fatal("docs/start/install.md doesn't show how to install with Go and then run mirrormq serve")
	}
	clone := t.TempDir()
	u.run(t, "git", "clone", "--quiet", "--no-tags", origin, clone)
	inClone := func(command string) string { return u.run(t, "sh", "-c", `cd "$0" && `+command, clone) }
	inClone(install)
	testsupport.ExpectText(t, serve+" --check", inClone(serve+" --check"), "data/single: new")
	commit := inClone("git rev-parse HEAD")[:12]
	testsupport.ExpectText(t, "the version of a clone's build", u.run(t, filepath.Join(u.home, "bin", "mirrormq"), "version"), "+"+commit)
}

// repository creates a git repository with the checkout's current files and a release tag.
func repository(t *testing.T, u *user) string {
	t.Helper()
	checkout, err := filepath.Abs("../../..")
	testsupport.Must(t, err)
	path := t.TempDir()
	git := []string{"git", "--git-dir", filepath.Join(path, ".git"), "--work-tree", checkout, "-c", "user.name=test", "-c", "user.email=test@example.com"}
	u.run(t, append(git, "init", "--quiet")...)
	u.run(t, append(git, "add", "--all", checkout)...)
	u.run(t, append(git, "commit", "--quiet", "--message", "all")...)
	u.run(t, append(git, "tag", release)...)
	return path
}

// proxy builds a module proxy directory from our module's files in Go's module cache. This works
// because the cache has the same layout as a proxy. The function then removes the module from the
// cache.
func proxy(t *testing.T, u *user) string {
	t.Helper()
	path := t.TempDir()
	owner := filepath.Dir(modulePath)
	testsupport.Must(t, os.MkdirAll(filepath.Join(path, filepath.Dir(owner)), 0o750))
	testsupport.Must(t, os.Rename(filepath.Join(u.modules, "cache", "download", owner), filepath.Join(path, owner)))
	testsupport.Must(t, os.RemoveAll(filepath.Join(u.modules, owner)))
	return path
}

// user is an environment that has Go and nothing of MirrorMQ.
type user struct {
	home, modules string // the home directory and Go's module cache
	dependencies  string // a proxy with all modules but ours
	environment   []string
}

func newUser(t *testing.T) *user {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		testsupport.Impossible(t, err.Error())
	}
	u := &user{home: t.TempDir(), modules: t.TempDir(), environment: os.Environ()}
	if out, err := exec.CommandContext(t.Context(), "go", "mod", "download").CombinedOutput(); err != nil {
		t.Fatalf("go mod download: %v\n%s", err, out)
	}
	u.dependencies = "file://" + filepath.Join(strings.TrimSpace(u.run(t, "go", "env", "GOMODCACHE")), "cache", "download")
	u.environment = append(u.environment,
		"MIRRORMQ_AMQP=127.0.0.1:0", "MIRRORMQ_HTTP=127.0.0.1:0", // The default ports may be in use.
		"GOMODCACHE="+u.modules, "GOPATH="+u.home, "GOPROXY="+u.dependencies, "GOSUMDB=off", "GOTOOLCHAIN=local", "GOWORK=off",
		// With the caller's compiler flags and -trimpath, the build cache works across directories.
		"CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -buildvcs=auto -trimpath -modcacherw -ldflags=-w",
		"GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	return u
}

// run runs a command in the user's home directory, and returns the command's output.
func (u *user) run(t *testing.T, command ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), command[0], command[1:]...)
	var errors strings.Builder
	c.Dir, c.Env, c.Stderr = u.home, u.environment, &errors
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", strings.Join(command, " "), err, out, &errors)
	}
	return string(out)
}
