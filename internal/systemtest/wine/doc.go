// Package wine tests the Windows build as a developer would use it: start a broker, run clients,
// press Ctrl-C, and restart. The tests need Debian's package wine64, and install it if permitted.
//
// The package has only tests, which `make suite NAME=windows` runs. If the tests can't run on a machine, they
// are skipped. With CI=true they fail instead.
package wine
