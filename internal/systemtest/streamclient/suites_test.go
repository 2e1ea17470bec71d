// Package streamclient runs RabbitMQ's stream clients for JavaScript and Java, from the folders that the
// variables STREAM_JS and STREAM_JAVA name. Their suites use fixed ports and dial other hosts, so the tests
// need a private network: see .ci/suite.
package streamclient

import (
	"encoding/xml"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var only = flag.String("only", "", "run only these cases: a pattern for JavaScript, or words such as ClientTest#publishConfirm or TlsTest for Java")

// folder returns the folder of a client, or skips the test.
func folder(t *testing.T, variable string) string {
	systemtest.Suite(t)
	path := os.Getenv(variable)
	if path == "" {
		t.Skipf("skipped: set %s to the client's folder; see docs/contributing/testing.md", variable)
	}
	return path
}

// java returns a command that has the client, its tests and their libraries on its class path.
func java(t *testing.T, client string, args ...string) *exec.Cmd {
	path := strings.ReplaceAll("@/classes:@/test-classes:@/dependency/*", "@", filepath.Join(client, "target"))
	return exec.CommandContext(t.Context(), "java", append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", path}, args...)...)
}

func TestTheSuiteOfTheJavaScriptClient(t *testing.T) {
	client := folder(t, "STREAM_JS")
	b := startBroker(t)
	for _, user := range []string{"rabbit", "O=client,CN=localhost"} {
		b.control("add_user", user, "rabbit")
		b.control("set_permissions", user, ".*", ".*", ".*")
	}
	b.control("set_user_tags", "rabbit", "administrator")
	for _, name := range []string{"test", "node_modules", "tsconfig.json", ".mocharc.js"} { // The suite looks for certificates in its directory.
		testsupport.Must(t, os.Symlink(filepath.Join(client, name), filepath.Join(b.dir, name)))
	}
	mocha := exec.CommandContext(t.Context(), "node_modules/.bin/mocha", "test", "--exit", "--timeout=10s",
		"--grep=(?:"+*only+")", "--reporter=xunit", "--reporter-option=output=report.xml")
	b.judge(mocha, "report.xml", "javascript-exceptions")
}

func TestTheSuiteOfTheJavaClient(t *testing.T) {
	client := folder(t, "STREAM_JAVA")
	b := startBroker(t)
	junit := java(t, client, "-Drabbitmqctl.bin="+b.rabbitmqctl,
		"-Dca.certificate="+certificates+"/ca_certificate.pem",
		"-Dclient.certificate="+certificates+"/client_localhost_certificate.pem",
		"-Dclient.key="+certificates+"/client_localhost_key.pem",
		"org.junit.platform.console.ConsoleLauncher", "--reports-dir=.", "--details=flat",
		"--config=junit.jupiter.execution.timeout.default=3m")
	if *only == "" {
		junit.Args = append(junit.Args, "--select-package=com.rabbitmq.stream")
	}
	for name := range strings.FieldsSeq(*only) {
		option := "--select-class"
		if strings.Contains(name, "#") {
			option = "--select-method"
		}
		junit.Args = append(junit.Args, option, "com.rabbitmq.stream.impl."+name)
	}
	b.judge(junit, "TEST-junit-jupiter.xml", "java-exceptions")
}

// report is a suite's result, in JUnit's XML.
type report struct {
	Cases []struct {
		Class    string    `xml:"classname,attr"`
		Name     string    `xml:"name,attr"`
		Failures []string  `xml:"failure"`
		Errors   []string  `xml:"error"`
		Skipped  *struct{} `xml:"skipped"`
	} `xml:"testcase"`
}

// needsErlang is the text with which testdata/rabbitmqctl refuses an expression.
const needsErlang = "this case calls into Erlang"

// judge runs a suite, and fails for each failed case that the file of exceptions doesn't name.
func (b *broker) judge(suite *exec.Cmd, reportFile, exceptionsFile string) {
	t := b.t
	excepted := readExceptions(t, exceptionsFile)
	var passed, skipped, erlang, listed int
	for _, c := range b.run(suite, reportFile).Cases {
		name := c.Class + " " + c.Name
		failures := slices.Concat(c.Failures, c.Errors)
		switch why := strings.Join(failures, "\n"); {
		case c.Skipped != nil:
			skipped++
		case len(failures) == 0:
			passed++
		case strings.Contains(why, needsErlang):
			erlang++
		case slices.ContainsFunc(excepted, func(part string) bool { return strings.Contains(name, part) }):
			listed++
			t.Logf("an exception has failed: %s", name)
		default:
			t.Errorf("%s: %.1200s", name, why)
		}
	}
	t.Logf("%d cases pass, %d skip themselves, %d call into Erlang, and %d are exceptions", passed, skipped, erlang, listed)
	if passed == 0 {
		t.Error("no case has passed")
	}
}

func (b *broker) run(suite *exec.Cmd, reportFile string) (r report) {
	output, err := os.Create(filepath.Join(b.dir, "suite.log"))
	testsupport.Must(b.t, err)
	defer output.Close()
	suite.Dir, suite.Env = b.dir, b.environment
	suite.Stdout, suite.Stderr = output, output
	ended := suite.Run() // The exceptions make it fail, so only the report counts.
	text, err := os.ReadFile(filepath.Join(b.dir, reportFile))
	if err != nil {
		b.t.Fatalf("the suite has ended with %v and without a report; the flag -artifacts keeps its output", ended)
	}
	testsupport.Must(b.t, xml.Unmarshal(text, &r))
	return r
}

func readExceptions(t *testing.T, file string) []string {
	text, err := os.ReadFile(file)
	testsupport.Must(t, err)
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}
