// Command cli is the same program as the one at the module's root. It exists so that the program's
// old package path still works.
package main

import (
	"os"

	"github.com/mirrormq/mirrormq/cli/command"
)

// version can be set by the build: -ldflags "-X main.version=…".
var version string

func main() { os.Exit(command.Main(version)) }
