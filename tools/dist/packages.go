package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // the same
)

// writePackage writes a package. It has no scripts: installing it starts, stops and enables nothing.
func (r release) writePackage(format, arch string) error {
	info := nfpm.WithDefaults(&nfpm.Info{
		Name:       "meshswarm",
		Arch:       arch,
		Version:    r.version,
		Section:    "admin",
		Priority:   "optional",
		Maintainer: r.maintainer,
		License:    "Apache-2.0",
		MTime:      r.time,
		Description: "Docker Swarm mode without privileges\n" +
			"Runs services on a set of Linux machines, with or without root and a container engine.",
	})
	info.RPM.BuildHost = "localhost"
	add := func(from, to string, mode fs.FileMode) {
		info.Contents = append(info.Contents, &files.Content{
			Source: from, Destination: to, FileInfo: &files.ContentFileInfo{Mode: mode, MTime: r.time},
		})
	}
	zsh := map[string]string{"deb": "vendor-completions", "rpm": "site-functions"}[format]
	add(program(arch), "/usr/bin/meshswarm", 0o755)
	add("cmd/internal/local/meshswarm.service", "/usr/lib/systemd/system/meshswarm.service", 0o644)
	add("cmd/internal/local/meshswarm.service", "/usr/lib/systemd/user/meshswarm.service", 0o644)
	// rpm removes only the directories that a package names.
	info.Contents = append(info.Contents, &files.Content{Destination: "/usr/share/doc/meshswarm", Type: files.TypeDir,
		FileInfo: &files.ContentFileInfo{Mode: 0o755, MTime: r.time}})
	add("LICENSE", "/usr/share/doc/meshswarm/copyright", 0o644)
	add(out+"/"+noticesFile, "/usr/share/doc/meshswarm/"+noticesFile, 0o644)
	add(r.work+"/man1/*", "/usr/share/man/man1/", 0o644)
	add(r.work+"/bash", "/usr/share/bash-completion/completions/meshswarm", 0o644)
	add(r.work+"/zsh", "/usr/share/zsh/"+zsh+"/_meshswarm", 0o644)
	add(r.work+"/fish", "/usr/share/fish/vendor_completions.d/meshswarm.fish", 0o644)
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(out, packager.ConventionalFileName(info)))
	if err != nil {
		return err
	}
	return errors.Join(packager.Package(info, f), f.Close())
}
