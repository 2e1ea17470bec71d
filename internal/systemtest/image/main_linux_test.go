package image

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	// builtIn names the environment variable that passes the image's directory to the enclosed process,
	// which is this program run again in private namespaces.
	builtIn = "MIRRORMQ_IMAGE"
	// work holds all files of the enclosed process, in memory.
	work = "/run/image"
	// imageRoot holds the image's files.
	imageRoot = work + "/root"
	// controlGroup is the script that makes control groups.
	controlGroup = "../control-group"
)

// imageConfig is the part of an image's configuration that says how to run it.
type imageConfig struct {
	User, WorkingDir     string
	Entrypoint, Cmd, Env []string
	Volumes              map[string]struct{}
	Healthcheck          struct{ Test []string }
}

var (
	built imageConfig
	// obstacle says why the tests can't run on this machine, or is empty.
	obstacle string
)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	if dir := os.Getenv(builtIn); dir != "" {
		err = load(dir)
	} else if flag.Lookup("suite").Value.String() == "true" {
		if obstacle = missing(); obstacle == "" {
			if err = buildAndEnclose(); err == nil {
				return
			}
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
	m.Run()
}

// missing describes a prerequisite that this machine lacks, or returns "".
func missing() string {
	if os.Geteuid() != 0 {
		return "only root can start containers"
	}
	for _, tool := range []string{"apt-get", "ip", "nsenter", "unshare"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "the tests need Debian, with iproute2 and util-linux: " + err.Error()
		}
	}
	if err := run("unshare", "--net", "--mount", "--pid", "--fork", "true"); err != nil {
		return "the tests need namespaces: " + err.Error()
	}
	return ""
}

// buildAndEnclose builds the image, and runs this program again in private namespaces. All
// containers die with that process.
func buildAndEnclose() error {
	dir, err := os.MkdirTemp("", "mirrormq-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	kinds := "image-rabbitmq"
	if hasPodman() {
		kinds += ",image"
	}
	build := exec.Command("go", "run", ".", "-out", dir, "-kinds", kinds, "-platforms", "linux/"+runtime.GOARCH,
		"-binary", os.Getenv("MIRRORMQ")) // Without a path, packaging builds the program.
	build.Dir, build.Env = "../../../packaging", append(os.Environ(), "SOURCE_DATE_EPOCH=1700000000")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("packaging: %w\n%s", err, out)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	command := append([]string{self}, os.Args[1:]...)
	if !hasPodman() {
		return enclose(dir, command...)
	}
	// Podman makes groups at the root of /sys/fs/cgroup, and leaves some behind. So it gets a root of its own.
	making := exec.Command(controlGroup, "make", filepath.Base(dir))
	making.Stderr = os.Stderr
	group, err := making.Output()
	if err != nil {
		return fmt.Errorf("the control group for Podman: %w", err)
	}
	dirs := strings.TrimSpace(string(group))
	err = enclose(dir, append([]string{controlGroup, "enter", dirs}, command...)...)
	return errors.Join(err, run(controlGroup, "remove", dirs))
}

// enclose runs a command in private namespaces, for the image in dir.
func enclose(dir string, command ...string) error {
	enclosed := exec.Command(command[0], command[1:]...)
	enclosed.Env, enclosed.Stdout, enclosed.Stderr = append(os.Environ(), builtIn+"="+dir), os.Stdout, os.Stderr
	enclosed.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
	}
	return enclosed.Run()
}

// load unpacks the image in dir, and reads its configuration. REQUIRES: this process is enclosed.
func load(dir string) error {
	archives, err := filepath.Glob(dir + "/*_image-rabbitmq.tar")
	if err != nil || len(archives) != 1 {
		return fmt.Errorf("the build produced the images %q, want one", archives)
	}
	err = errors.Join(
		syscall.Mount("proc", "/proc", "proc", 0, ""), syscall.Mount("tmpfs", "/run", "tmpfs", 0, "mode=755,size=8g"),
		os.MkdirAll(imageRoot, 0o755), run("tar", "-xf", archives[0], "-C", work))
	if err != nil {
		return err
	}
	type reference struct{ Digest string }
	blob := func(r reference) string { return work + "/blobs/" + strings.Replace(r.Digest, ":", "/", 1) }
	// The archive's index.json points to an index of platforms, which points to the manifest.
	for path := work + "/index.json"; ; {
		var document struct {
			Manifests, Layers []reference
			Config            reference
		}
		if err := readJSON(path, &document); err != nil {
			return err
		}
		if len(document.Manifests) > 0 {
			path = blob(document.Manifests[0])
			continue
		}
		for _, layer := range document.Layers {
			err = errors.Join(err, run("tar", "--numeric-owner", "-xpzf", blob(layer), "-C", imageRoot))
		}
		return errors.Join(err, readJSON(blob(document.Config), &struct{ Config *imageConfig }{&built}))
	}
}

func readJSON(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// run runs a program that is installed on this machine.
func run(command ...string) error {
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, out)
	}
	return nil
}

// must ends the test if one of the steps failed.
func must(t *testing.T, steps ...error) {
	t.Helper()
	testsupport.Must(t, errors.Join(steps...))
}
