package kubernetes

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// setSecret changes the administrator's password in the secret only.
func (s *site) setSecret(password string) {
	s.run(`kubectl patch secret mirrormq -p '{"stringData": {"admin-password": "` + password + `"}}'`)
}

func TestCommandsInAPodNeedNoPassword(t *testing.T) {
	t.Parallel()
	const first, second, inPod = "Ab3/x+Q9#k?z=", "new,@:$(POD_NAME)%", "kubectl exec mirrormq-0 -- "
	s := newSite(t)
	s.password = first
	s.setSecret(first)
	s.follow("The Helm chart", 0, "--set", "--set replicas=4 --set")
	l := s.startLoad(4)
	s.run(inPod + "mirrormq queue declare jobs; " + inPod + "rabbitmqctl list_queues")
	s.checkWebPage()

	s.setSecret(second)
	s.run("helm uninstall mirrormq --cascade foreground --wait; kubectl wait --for delete pod --all --timeout 2m")
	s.expectFailure(s.block("The Helm chart", 0), "would drop mirrormq-3")
	s.follow("The Helm chart", 0, "--set", "--set replicas=4 --set")
	s.findService()
	l.settle(4)
	s.expectFailure(inPod+"mirrormq queue declare jobs", "refused the login")
	s.run(inPod + "mirrormq status; " + inPod + "rabbitmqctl change_password admin '" + first + "'")
	s.follow("Shrinking", 1, "mirrormq-4 ", "")
	l.settle(3)
	l.loseVolume(2)
	l.finish()

	s.follow("The password and the web page", 1)
	s.run(inPod + "mirrormq queue declare jobs")
}

// checkWebPage reads the password and opens the page, as the manual says.
func (s *site) checkWebPage() {
	read, forward, _ := strings.Cut(s.block("The password and the web page", 0), "\n")
	const get = "curl --silent --show-error --fail --noproxy '*' --header 'Accept: text/html, */*' " +
		"--retry 60 --retry-delay 1 --retry-connrefused "
	got := s.run(strings.TrimSpace(forward) + ` >/dev/null & trap "kill $!" EXIT
		` + get + `http://127.0.0.1:15672
		` + get + `--user "admin:$(` + read + `)" http://127.0.0.1:15672/api/whoami`)
	testsupport.ExpectText(s.t, "the page", got, "<html")
	testsupport.ExpectText(s.t, "the login", got, `"name":"admin"`)
}
