// Package wine tests the Windows build as a developer would use it: start a broker, run clients,
// press Ctrl-C, and restart. It needs Debian's package wine64, and installs it if permitted.
//
// The package has only tests, which `make windows` runs. If they can't run they are skipped, or
// fail with CI=true.
package wine
