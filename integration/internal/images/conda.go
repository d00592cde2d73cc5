package images

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
)

// condaPrefix is where an image has the packages of conda-forge.
const condaPrefix = "/usr/local"

// installConda adds the newest versions of packages of conda-forge to the unpacked packages in full.
func installConda(ctx context.Context, full string, packages []string) error {
	if len(packages) == 0 {
		return nil
	}
	at, err := filepath.Abs(filepath.Join(full, condaPrefix))
	if err != nil {
		return err
	}
	args := []string{"create", "--yes", "--quiet", "--prefix", at, "--relocate-prefix", condaPrefix,
		"--override-channels", "--channel", "conda-forge"}
	if out, err := exec.CommandContext(ctx, "micromamba", append(args, packages...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s\nmicromamba create: %w", lastLines(out), err)
	}
	return nil
}

func makeNewestPostgres(ctx context.Context, b *Builder, tarPath string) error {
	below := func(names ...string) (paths []string) {
		for _, name := range names {
			paths = append(paths, condaPrefix+"/"+name)
		}
		return paths
	}
	return b.makeDebian(ctx, "postgres-newest", tarPath, debian{
		packages: []string{"busybox"}, conda: []string{"postgresql"}, shell: true,
		programs: below("bin/postgres", "bin/initdb", "bin/psql", "bin/pg_isready", "bin/pgbench", "bin/pg_amcheck"),
		keep: below("lib/plpgsql.so", "lib/dict_snowball.so", "lib/*_and_*.so", "lib/amcheck.so", "share/*.*",
			"share/extension/plpgsql*", "share/extension/amcheck*", "share/timezonesets", "share/tsearch_data",
			"share/zoneinfo/Etc"),
		add: map[string]string{"/tmp/": ""},
	})
}
