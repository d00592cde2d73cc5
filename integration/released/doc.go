// Package released starts this program on the data directories of released versions, and uses what is in them. The
// packages that own the files compare them field by field (releaseddata_test.go in each).
//
// scripts/release/record.sh writes those of the last release, with what is in testdata here:
//
//	released    a program that is built within a release's sources, and prints what that release reads
//	VERSION     what that program needs of the last release's unexported names, and servers for the swarm
//	small       the program in the built-in engine's images
//	shop.yaml   a stack
//	wiki.yaml   a stack with a hook, sent files, kept volumes and DNS records
//	blog.yaml   a deployer's stack with seeded volumes
//	cafe.yaml   a stack with a build, a device, an egress list, a rate and a range of ports
//	inn.yaml    a stack with guards, certificates for tasks, and each kind of volume
//
// Recorded data is never made again, so these files change with each release. Git's history has the earlier ones.
package released
