// Package installed acts as the administrator of a Debian machine. It installs a .deb of the last
// release, built with the current packaging, and starts the broker as the .deb's systemd unit would.
// It then updates the .deb while messages are waiting, crashes the broker, and removes and purges
// the .deb.
//
// systemd need not run: the test reads the unit's command, user and limits, and receives the
// broker's notifications itself. The test installs on the local machine, as root, but all writes go to
// a private in-memory overlay that vanishes when the test exits. If MirrorMQ is already installed,
// the test does nothing.
//
// This Go package has only tests, which `make suite NAME=installed` runs. If the tests can't run, they are
// skipped. With CI=true they fail instead.
package installed
