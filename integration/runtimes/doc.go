// Package runtimes tests what programs find in the containers of the built-in engine.
//
// TestProbes runs the same probes on Docker, on the native runtime with real and with pretended users, and on gVisor
// with and without namespaces. Its table has the right result of each probe, and every difference from it with the
// reason. TestApplications runs databases and web servers as an account without a range of user IDs, and checks that
// they keep their data. TestSeveralOwners has the programs that check the owners of files, such as cron, sshd and git.
//
// Root starts these tests, and they start the nodes of other accounts. They make their images themselves, from the
// program in the folder probe, or from images.Applications, images.Daemons and the scripts in testdata.
package runtimes
