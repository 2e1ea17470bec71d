package lint

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	startSuite    = "deployed/start"
	programsSuite = "programs/languages_test.go"
	fromDebian    = "the library comes from Debian, because CI doesn't reach the language's registry"
)

// firstCommands lists each section with commands in the README and in the pages under "Start".
var firstCommands = map[string]struct {
	blocks int
	runBy  string // the file below internal/systemtest that takes the commands from the page, by their heading
	except string // says which commands don't run as they are written, and why
}{
	"README.md: MirrorMQ":              {1, startSuite, "the gate runs make test with more packages"},
	"README.md: A tour":                {2, "deployed/reader.sh", ""},
	"README.md: Try it in a container": {2, startSuite, ""},
	"quick-start.md: Quick start":      {2, startSuite, ""},

	"install.md: From the source":                 {1, startSuite, ""},
	"install.md: With Go":                         {1, "install/install_test.go", "serve gets --check, because the default ports may be taken"},
	"install.md: Debian and Ubuntu":               {1, startSuite, ""},
	"install.md: Fedora and Red Hat":              {1, "", "CI has no Fedora; the suite packages builds and reads the .rpm"},
	"install.md: An archive for any other system": {2, startSuite, ""},
	"install.md: The service":                     {1, startSuite, ""},

	"containers.md: Docker and containers":        {1, startSuite, ""},
	"containers.md: One container":                {2, startSuite, ""},
	"containers.md: In place of RabbitMQ's image": {1, startSuite, "skopeo would reach the machine's Docker; the suite docker points it at its own"},
	"containers.md: Compose":                      {1, "", "Debian's Docker lacks the subcommand compose; the suite docker runs both files with docker-compose"},

	"kubernetes.md: Kubernetes":                    {2, "kubernetes/site_test.go", "skopeo needs a registry; the suite loads the image into its node"},
	"kubernetes.md: The Helm chart":                {2, "kubernetes/helm_test.go", ""},
	"kubernetes.md: Configuration and definitions": {1, "kubernetes/helm_test.go", ""},
	"kubernetes.md: TLS":                           {1, "kubernetes/helm_test.go", ""},
	"kubernetes.md: The plain manifest":            {1, "kubernetes/restarts_test.go", ""},
	"kubernetes.md: The password and the web page": {2, "kubernetes/passwords_test.go", ""},
	"kubernetes.md: Growing":                       {2, "kubernetes/restarts_test.go", ""},
	"kubernetes.md: Shrinking":                     {2, "kubernetes/restarts_test.go", ""},
	"kubernetes.md: A lost volume":                 {2, "kubernetes/volumes_test.go", ""},

	"first-program.md: A first program": {1, startSuite, ""},
	"first-program.md: Go":              {1, programsSuite, "go mod tidy needs the network, so a workspace supplies the SDK"},
	"first-program.md: Python":          {1, programsSuite, fromDebian},
	"first-program.md: Java":            {1, programsSuite, fromDebian},
	"first-program.md: Node.js":         {1, programsSuite, ""},
	"first-program.md: C#":              {1, programsSuite, "skipped on a machine that doesn't reach NuGet"},
	"first-program.md: PHP":             {1, programsSuite, fromDebian},
	"first-program.md: Ruby":            {1, programsSuite, fromDebian},
	"first-program.md: TLS":             {2, startSuite, ""},

	"losses.md: When can a message be lost or duplicated?": {1, startSuite, ""},
}

func TestEveryCommandOfTheFirstPagesIsTested(t *testing.T) {
	read := func(name ...string) string {
		text, err := os.ReadFile(path.Join(root, path.Join(name...)))
		testsupport.Must(t, err)
		return string(text)
	}
	_, start, _ := strings.Cut(read("docs/README.md"), "\n## Start\n")
	start, _, _ = strings.Cut(start, "\n## ")
	blocks := map[string]int{}
	countCommandBlocks(blocks, "README.md", read("README.md"))
	for _, row := range regexp.MustCompile(`(?m)^\| \[.*?\]\((.*?)\)`).FindAllStringSubmatch(start, -1) {
		countCommandBlocks(blocks, path.Base(row[1]), read("docs", row[1]))
	}
	for section, c := range firstCommands {
		_, title, _ := strings.Cut(section, ": ")
		if blocks[section] != c.blocks {
			t.Errorf("%s has %d blocks of commands, but the tests know %d", section, blocks[section], c.blocks)
		}
		if c.runBy != "" && !strings.Contains(read("internal/systemtest", c.runBy), title) {
			t.Errorf("%s should run the commands of %s", c.runBy, section)
		}
		if c.except != "" {
			t.Logf("%s: %s", section, c.except)
		}
		delete(blocks, section)
	}
	for section := range blocks {
		t.Errorf("%s has commands: run them in a suite, or say in firstCommands why none can", section)
	}
}

// countCommandBlocks counts the blocks of each section that are in sh, or name no language.
func countCommandBlocks(blocks map[string]int, page, text string) {
	title := ""
	for i, part := range strings.Split(text, "```") {
		if i%2 == 0 {
			for _, match := range heading.FindAllStringSubmatch(part, -1) {
				title = match[1]
			}
		} else if strings.HasPrefix(part, "\n") || strings.HasPrefix(part, "sh\n") {
			blocks[page+": "+title]++
		}
	}
}
