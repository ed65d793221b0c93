package release

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// computedKinds has the files that pass a variable as the kind of a document, each with the pattern of the
// kinds in the product's sources.
var computedKinds = map[string]string{
	"backup/coord/marks_reports.go":         `history\[\w+\]\{[^}]*"([a-z-]+)"\}`,
	"backup/repo/object/documents_board.go": `(?:Leaf:|== openName \{\s+return) "([a-z-]+)"`,
	"backup/timeline/notes.go":              `\t(?:origin|accept|import|sample|stray|restore|end|doubts|files|archive|members|losses|rollback|users|compared|dates)Kind += "([a-z-]+)"`,
}

// inCompat are the formats that need a break, a copy or a long log. integration/compat has them: in the
// repositories of TestHistories and TestNotes, and signers/2 as TestAdopt writes it.
var inCompat = []string{
	"accepted/1", "imported/1", "signers/2", "stray/1",
	"summary/1", "copied/1", "doubts/1", "files/1",
}

// unreleased are the formats that the golden repository of the next release must add.
var unreleased = []string{"users/1", "compared/1", "signers/3", "signers/4", "dates/1", "settings/1"}

// notInRepository has the files whose calls of Seal add no format to a repository.
var notInRepository = []string{
	"backup/recorder/spool.go",                  // on the daemon's own disk
	"backup/repo/memory.go",                     // likewise
	"backup/repo/object/documents_signature.go", // passes its arguments on
}

// TestGoldenHasAllFormats: every format that the code writes is documented. Once released, it is in a golden
// repository, and is read from there.
func TestGoldenHasAllFormats(t *testing.T) {
	t.Parallel()
	kept := map[string]string{}
	for _, archive := range goldenArchives(t) {
		maps.Copy(kept, openGolden(t, archive).formats)
	}
	written := writtenFormats(t)
	for _, format := range written {
		if kept[format] == "" && slices.Contains(slices.Concat(inCompat, unreleased), format) {
			continue
		}
		if kept[format] == "" {
			t.Errorf("no golden repository has %s: let testdata/record-golden write it, "+
				"and record another one (docs/develop/testing.md)", format)
		}
		if goldenReaders[format].read == nil {
			t.Errorf("goldenReaders lacks %s", format)
		}
	}
	// This also notices if writtenFormats misses one.
	var documented []string
	for _, m := range regexp.MustCompile("`(?:etcd-steward/)?([a-z-]+/[0-9]+)`").FindAllStringSubmatch(
		read(t, lab.Path("docs/develop/format.md")), -1) {
		documented = append(documented, m[1])
	}
	slices.Sort(documented)
	if documented = slices.Compact(documented); !slices.Equal(written, documented) {
		t.Errorf("the code writes\n%q\nbut docs/develop/format.md describes\n%q", written, documented)
	}
}

// writtenFormats returns the "kind/version" of all calls of Seal in the product, and those of the log.
func writtenFormats(t *testing.T) (formats []string) {
	sources := map[string]string{}
	for _, top := range []string{"backup", "cmd", "internal", "membership", "restore"} {
		for path := range strings.FieldsSeq(newShell(t).run(
			`cd "$TOP"; find "$1" -name '*.go' ! -name '*_test.go'`, top)) {
			sources[path] = read(t, lab.Path(path))
		}
	}
	all := strings.Join(slices.Collect(maps.Values(sources)), "")
	for path, text := range sources {
		if !strings.Contains(text, "Seal(") || slices.Contains(notInRepository, path) {
			continue
		}
		for _, args := range sealCalls(t, lab.Path(path)) {
			kinds := []string{args[0]}
			if args[0] == "" && computedKinds[path] != "" {
				kinds = submatches(computedKinds[path], all)
			}
			if len(kinds) == 0 || kinds[0] == "" || args[1] == "" {
				t.Fatalf("%s: cannot determine the format of a call of Seal: extend computedKinds", path)
			}
			for _, kind := range kinds {
				formats = append(formats, kind+"/"+args[1])
			}
		}
	}
	for _, version := range submatches(`magicStem \+ "([0-9]+)`, sources["backup/changelog/encoder.go"]) {
		formats = append(formats, "changes/"+version)
	}
	formats = append(formats,
		submatches(`indexMagic = "etcd-steward/(index/[0-9]+)`, sources["backup/changelog/index.go"])...)
	slices.Sort(formats)
	return slices.Compact(formats)
}

func submatches(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

// sealCalls returns the kind and the version of each call of Seal in a file; "" for what is not constant.
func sealCalls(t *testing.T, path string) (calls [][2]string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) < 3 {
			return true
		}
		if name := types.ExprString(call.Fun); name == "Seal" || strings.HasSuffix(name, ".Seal") {
			args := call.Args[len(call.Args)-3:]
			if types.ExprString(args[0]) != "nil" && !strings.Contains(path, "/kubetest/") { // ciphers
				calls = append(calls, [2]string{constant(t, path, args[0]), constant(t, path, args[1])})
			}
		}
		return true
	})
	return calls
}

// constant returns the value of a literal, or of a constant in a file's package or in one below it.
func constant(t *testing.T, path string, e ast.Expr) string {
	dir, name := filepath.Dir(path), types.ExprString(e)
	if _, isLiteral := e.(*ast.BasicLit); isLiteral {
		return strings.Trim(name, `"`)
	}
	if pkg, rest, qualified := strings.Cut(name, "."); qualified {
		dir, name = filepath.Join(dir, pkg), rest
	}
	files, _ := filepath.Glob(dir + "/*.go")
	for _, file := range files {
		values := submatches(`(?m)^(?:const |\t)`+regexp.QuoteMeta(name)+` += "?([a-z0-9-]+)"?(?: +//.*)?$`,
			read(t, file))
		if len(values) == 1 && !strings.HasSuffix(file, "_test.go") {
			return values[0]
		}
	}
	return ""
}
