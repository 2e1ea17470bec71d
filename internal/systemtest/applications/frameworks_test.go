package applications

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// framework describes the programs of one framework, in one set-up.
type framework struct {
	name string
	// command installs the programs, and returns the command for a role, which will run in dir.
	command func(t *testing.T, dir, role string) *exec.Cmd
	// failsOver says that the framework takes a list of brokers. The others get a load balancer.
	failsOver bool
	// broadcasts says that the worker prints "heard".
	broadcasts bool
	// queue is the queue that the worker consumes. Default: jobs.
	queue string
	// policy, if set, is stored before the programs start.
	policy string
	// flags are those that the manual gives the brokers of this framework.
	flags []string
}

var (
	// osloQuorum has kolla-ansible's current settings.
	osloQuorum = framework{
		name: "oslo.messaging-quorum", failsOver: true, broadcasts: true,
		command: oslo(`
use_queue_manager = true
rabbit_quorum_queue = true
rabbit_transient_quorum_queue = true
rabbit_stream_fanout = true
rabbit_qos_prefetch_count = 50`),
		policy: `{"pattern": ".+", "apply-to": "streams", "definition": {"max-age": "1800s", "stream-max-segment-size-bytes": 500000000}}`,
	}
	// osloMirrored is the older set-up: no queue is durable, and a policy mirrors all of them.
	osloMirrored = framework{
		name: "oslo.messaging-mirrored", failsOver: true, broadcasts: true,
		command: oslo(""),
		policy:  `{"pattern": ".*", "apply-to": "all", "definition": {"ha-mode": "all"}}`,
	}
	celery = framework{name: "celery-classic", command: python("celery_app.py", "QUEUE_TYPE=classic"), failsOver: true, broadcasts: true}
	// With quorum queues, Celery declares its delay queues at every broker of a list, and retries at those that are down.
	celeryQuorum = framework{name: "celery-quorum", command: python("celery_app.py", "QUEUE_TYPE=quorum"), broadcasts: true}
	aioPika      = framework{name: "aio-pika", command: python("aio_pika_app.py"), broadcasts: true}
	watermill    = framework{name: "watermill", command: watermillCommand}
	nest         = framework{name: "nestjs", command: node("nest.js"), failsOver: true}
	cloudAMQP    = framework{name: "amqp-client.js", command: node("cloudamqp.js")}
	moleculer    = framework{name: "moleculer", command: node("moleculer.js"), queue: "MOL.REQ.worker", flags: []string{"--memory-queue-grace", "2s"}}
)

// unavailable is the exit status of an installation that this machine lacks the tools for.
const unavailable = 69

// installation puts the programs of one language into the user's cache, once in each run.
type installation struct {
	name string
	// command returns the command that fills a directory.
	command func(dir string) *exec.Cmd

	once sync.Once
	dir  string
	err  error
}

var (
	pythonPackages   = installation{name: "python", command: func(dir string) *exec.Cmd { return exec.Command("python/install", dir) }}
	nodePrograms     = installation{name: "node", command: func(dir string) *exec.Cmd { return exec.Command("node/install", dir) }}
	watermillProgram = installation{name: "go", command: func(dir string) *exec.Cmd {
		return exec.Command("go", "build", "-C", "watermill", "-o", filepath.Join(dir, "watermill"), ".")
	}}
)

// directory returns the directory that holds the installation. It skips the test if that is unavailable.
func (i *installation) directory(t *testing.T) string {
	t.Helper()
	i.once.Do(func() {
		var cache string
		if cache, i.err = os.UserCacheDir(); i.err != nil {
			return
		}
		i.dir = filepath.Join(cache, "mirrormq-applications", i.name)
		command := i.command(i.dir)
		if output, err := command.CombinedOutput(); err != nil {
			i.err = fmt.Errorf("%s: %w\n%s", command, err, output)
		}
	})
	if exit, is := errors.AsType[*exec.ExitError](i.err); is && exit.ExitCode() == unavailable {
		testsupport.Impossible(t, i.err.Error())
	}
	testsupport.Must(t, i.err)
	return i.dir
}

func python(file string, variables ...string) func(*testing.T, string, string) *exec.Cmd {
	return func(t *testing.T, _, role string) *exec.Cmd {
		// These bring the libraries that the newer frameworks of python/install need.
		systemtest.InstallDebian(t, []string{"python3-oslo.messaging", "python3-celery", "python3-aio-pika", "python3-exceptiongroup"})
		packages := pythonPackages.directory(t)
		path, err := filepath.Abs(filepath.Join("python", file))
		testsupport.Must(t, err)
		command := exec.Command("/usr/bin/python3", path, role)
		command.Env = append(command.Environ(), "PYTHONPATH="+packages)
		// Python keeps its compiled modules, but not in the repository.
		command.Env = append(command.Env, "PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX="+filepath.Join(packages, "compiled"))
		command.Env = append(command.Env, variables...)
		return command
	}
}

// oslo returns the command of oslo.messaging, with further settings of its driver.
func oslo(settings string) func(*testing.T, string, string) *exec.Cmd {
	return func(t *testing.T, dir, role string) *exec.Cmd {
		command := python("oslo_app.py")(t, dir, role)
		host := "mirrormq-test-" + rand.Text()
		t.Cleanup(func() { os.Remove(fmt.Sprintf("/dev/shm/%s_%s_qmanager", host, role)) }) // The queue manager counts there.
		text := fmt.Sprintf("[oslo_concurrency]\nlock_path = %s\n[oslo_messaging_rabbit]\nhostname = %s\nprocessname = %s%s\n", dir, host, role, settings)
		testsupport.Must(t, os.WriteFile(filepath.Join(dir, "service.conf"), []byte(text), 0o644))
		return command
	}
}

func node(file string) func(*testing.T, string, string) *exec.Cmd {
	return func(t *testing.T, _, role string) *exec.Cmd {
		return exec.Command("node", filepath.Join(nodePrograms.directory(t), file), role)
	}
}

func watermillCommand(t *testing.T, _, role string) *exec.Cmd {
	return exec.Command(filepath.Join(watermillProgram.directory(t), "watermill"), role)
}
