package apicommands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestExportedDefinitionsImportIntoAnotherBroker(t *testing.T) {
	t.Parallel()
	amqpURL, from := clitest.StartBroker(t)
	clitest.Shell{URL: amqpURL}.Run(t, "", "queue", "declare", "orders").Want(t, exit.OK)
	clitest.Run(t, "", "vhost", "add", "shop", "--api", from).Want(t, exit.OK)
	file := filepath.Join(t.TempDir(), "all.json")
	clitest.Run(t, "", "definitions", "export", file, "--api", from).Want(t, exit.OK, "is written")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm()&0o077 != 0 {
		t.Errorf("stat of the export: %v, %v; want a file that only its owner can access", info, err)
	}
	_, to := clitest.StartBroker(t)
	clitest.Run(t, "", "definitions", "import", file, "--api", to).Want(t, exit.OK, "made or changed 3 definitions")
	clitest.Run(t, "", "definitions", "import", file, "--api", to).Want(t, exit.OK, "made or changed 0 definitions")
	one := clitest.Run(t, "", "definitions", "export", "--vhost", "/", "--api", from).Want(t, exit.OK).Stdout
	if strings.Contains(one, "vhost") || !strings.Contains(one, "orders") {
		t.Errorf("the export of one vhost is %s, want the queue \"orders\" and no vhost field", one)
	}
	clitest.Run(t, one, "definitions", "import", "-", "--vhost", "shop", "--api", to).Want(t, exit.OK, "made or changed 1 definition")
	clitest.Run(t, `{"queues":[{"name":"orders","arguments":{"x-max-length":1}},{"name":"amq.x"}]}`, "definitions", "import", "-", "--vhost", "shop", "--api", to).
		Want(t, exit.OK, "passed over: queues[0] 'orders' in 'shop': the existing object is kept", "queues[1] 'amq.x'", "made or changed 0")
	clitest.Run(t, `{"queues":[{"name":"q","durable":1}]}`, "definitions", "import", "-", "--vhost", "shop", "--api", to).
		Want(t, exit.Usage, "-: queues[0] 'q' in 'shop': durable: want true or false", "nothing in the file was applied")
	const withPlugin = `{"queues":[{"name":"log","arguments":{"x-queue-type":"jms"}},{"name":"jobs"}]}`
	clitest.Run(t, withPlugin, "definitions", "import", "-", "--vhost", "shop", "--api", to).Want(t, exit.Usage, "nothing in the file was applied")
	clitest.Run(t, withPlugin, "definitions", "import", "-", "--skip-unsupported", "--vhost", "shop", "--api", to).
		Want(t, exit.OK, "left out: queue 'log' in 'shop': MirrorMQ has no queues of type", "made or changed 1 definition")
	clitest.Run(t, "", "definitions", "import", file+"x", "--api", to).Want(t, exit.NotFound)
	clitest.Run(t, "", "definitions", "export", "--vhost", "none", "--api", to).Want(t, exit.NotFound, `there is no vhost "none"`)
}

func TestAnImportSaysHowManyMessagesItsPoliciesDrop(t *testing.T) {
	t.Parallel()
	amqpURL, api := clitest.StartBroker(t)
	clitest.Shell{URL: amqpURL}.Run(t, "1\n2\n3\n", "publish", "--declare", "q").Want(t, exit.OK)
	const file = `{"policies":[{"vhost":"/","name":"p","pattern":"q","definition":{"max-length":1}}]}`
	clitest.Run(t, file, "definitions", "import", "-", "--api", api).
		Want(t, exit.OK, `deletes 2 of the 3 messages in queue "q"`, "made or changed 1 definition")
}
