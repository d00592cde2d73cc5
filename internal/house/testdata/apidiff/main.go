// Command apidiff compares the Go API of a module's tree with that of its releases (scripts/apidiff.sh).
//
//	apidiff check LISTS TREE VERSION=DIRECTORY…   applies the rules of broken.txt and added.txt in the directory LISTS
//	apidiff compare OLD NEW                       prints all incompatible changes
//
// The releases are given in order, the oldest first. Both forms fail if they print anything.
//
// The command of the same name in golang.org/x/exp compares one package at a time, and types of other packages only by
// name. It misses changes of an internal type that an alias or a signature exposes, and reports a type that has moved
// and left an alias. So this command presents the whole module to the apidiff library as a single package.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
)

const advice = `apidiff: each exported name is a promise to programs that import the module.
Leave an alias for a name that moves, and add a new function, field or interface instead of changing a released one.
Keep a new name unexported or in an internal package, or list it with a reason in internal/house/testdata/apidiff.`

var errUsage = errors.New("usage: apidiff check LISTS TREE VERSION=DIRECTORY… | apidiff compare OLD NEW")

func main() {
	log.SetFlags(0)
	problems, err := run(os.Args[1:]...)
	if err != nil {
		log.Fatal("apidiff: ", err)
	}
	if len(problems) > 0 {
		fmt.Println(strings.Join(problems, "\n"))
		log.Fatal(advice)
	}
}

func run(args ...string) (problems []string, _ error) {
	switch {
	case len(args) >= 4 && args[0] == "check":
		return check(args[1], args[2], args[3:])
	case len(args) == 3 && args[0] == "compare":
		trees, err := loadAll(args[1:]...)
		if err != nil {
			return nil, err
		}
		return compare(trees[0], trees[1]).broken, nil
	}
	return nil, errUsage
}

// check loads each tree once, and applies all rules. The releases are like "0.1.0=DIRECTORY".
func check(lists, dir string, released []string) (problems []string, _ error) {
	broken, err := readList(lists, brokenList)
	if err != nil {
		return nil, err
	}
	added, err := readList(lists, addedList)
	if err != nil {
		return nil, err
	}
	dirs := []string{dir}
	var releases []release
	for _, arg := range released {
		version, dir, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, errUsage
		}
		dirs = append(dirs, dir)
		releases = append(releases, release{version: version})
	}
	trees, err := loadAll(dirs...)
	if err != nil {
		return nil, err
	}
	for i := range releases {
		releases[i].tree = trees[i+1]
	}
	problems = checkBroken(trees[0], releases, broken)
	return append(problems, checkAdded(trees[0], releases[len(releases)-1], added)...), nil
}
