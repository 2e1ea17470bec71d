// Package installed plays the administrator of a Debian machine: it installs the .deb of the last
// release, made by today's recipe, starts the broker as the package's unit has it, updates the
// package while messages are waiting, crashes the broker, removes the package, and purges it.
//
// No systemd has to run: the test reads the unit's command, user and limits, and is the one that
// the broker notifies. It installs on the machine that it runs on, as root. What it writes there is
// in a layer of memory over the machine's files, which nobody else sees and which ends with the
// test, however that ends. Where MirrorMQ is installed already, it does nothing.
//
// It has only tests: `make installed` plays them. Where that is impossible they are skipped, and
// fail if the environment has CI=true.
package installed
