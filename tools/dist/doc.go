// Command dist writes a release into bin/dist; `make dist` runs it. It needs no container engine, dpkg or rpm.
//
//	meshswarm-linux-ARCH      the static program, for each architecture
//	meshswarm-SYSTEM-ARCH     the command line for macOS (darwin) and Windows (with .exe)
//	*.deb, *.rpm              the program, manual pages, completions, and units of systemd for the system and accounts
//	meshswarm-image.tar       an OCI image with the binary and the notices, for all architectures
//	NOTICES.txt               the licences of the project, of Go, and of the linked modules; also in the packages
//	install.sh                installs the program without a package
//	SHA256SUMS, its .sig      the checksums of all these, signed with an SSH key if one is given
//
// It publishes nothing. It is a module of its own, so that the program does not depend on what packages need.
// scripts/test/dist.sh installs the result on a clean system.
package main
