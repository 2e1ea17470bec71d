package serve

import (
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestThePathPrefixOfRabbitMQApplies(t *testing.T) {
	t.Parallel()
	dir := rabbitDirectory(t, map[string]string{"rabbitmq.conf": "management.path_prefix = tools/mq/"})
	s := clitest.ServeAt(t, t.TempDir(), "--rabbitmq-config", dir)
	for _, root := range []string{"", "/tools/mq", "/tools/mq/"} {
		wantPrinted(t, clitest.Run(t, "", "user", "list", "--api", s.HTTP+root), "guest")
	}
	s.End(t)
	for _, bad := range []string{"/a b", "/a/../b", "https://host/mq", "/a;b"} {
		clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--http-path-prefix", bad).Want(t, exit.Usage, "write a plain path")
	}
}
