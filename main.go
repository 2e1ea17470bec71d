// Command mirrormq is a replicated message queue broker for RabbitMQ clients. It includes the
// broker's command-line tools. The code is in package cli/command.
package main

import (
	"os"

	"github.com/mirrormq/mirrormq/cli/command"
)

// version can be set by the build: -ldflags "-X main.version=…".
var version string

func main() { os.Exit(command.Main(version)) }
