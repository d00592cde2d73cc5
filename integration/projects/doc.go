// Package projects checks that Compose projects behave with `meshswarm deploy` as they do with `docker compose up`.
//
// TestProjects deploys each of the twenty projects in testdata from a laptop to three rootless nodes with separate file
// systems. It compares responses and data with the recorded ones after the first start, after an update, and after all
// nodes have lost power. The projects run side by side on one swarm. With MESHSWARM_TEST_COMPOSE the test uses that
// program instead, with a Docker engine of its own, and UPDATE=1 then records the results. The test needs root.
// CI runs only projectsInCI.
//
//	go test ./integration/projects -run TestProjects/rails
//	UPDATE=1 MESHSWARM_TEST_COMPOSE=/path/to/docker-compose go test ./integration/projects -run TestProjects/rails
//
// # Projects
//
// A project is a txtar archive of its checkout. Files that begin with "#!" are executable. Its images are images.Shell
// and images.Applications, and no other project may use its published ports. Names with "@" are for the test:
//
//	@git/FILE      a file on the branch main of http://192.0.2.254:8418/PROJECT.git
//	@update/FILE   a file that the update writes; @update/@git/FILE is a new commit
//	@started       the checks after the first start
//	@updated       the checks after the update
//	@restarted     the checks after the restart
//
// Each check is a line, followed by its recorded output:
//
//	> get PORT/PATH                  requests a published port
//	> exec SERVICE[/SLOT] SCRIPT     runs a shell script in a container
//
// The checks of a phase are repeated until all have their recorded output. So a check that writes must be idempotent,
// and must not write what an earlier phase has written: that would hide a loss of data.
//
// # Generated projects
//
// The same test generates projects with every kind of mount, and takes them through random writes, edits, deploys and
// restarts. After each step, every task has to read what a model of Compose predicts (model_test.go).
// MESHSWARM_TEST_COMPOSE checks the model itself. Two seeds are fixed, and `make test-long` adds 20 random ones, and
// more steps. Then, and for seeds that you name, each project is also deployed from a node. A subtest's name ends with
// its seed.
//
//	MESHSWARM_TEST_SEEDS="7 8 9" go test ./integration/projects -run TestProjects/generated
//
// For each seed, another project is deployed from laptops that build and run it, and from fresh clones, amid uploads
// and rollbacks (checkouts_test.go). CI runs only the quicker model of that in cmd/internal/project.
//
//	go test ./integration/projects -run TestProjects/checkouts
package projects
