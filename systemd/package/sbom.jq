# Turns the output of `go version -m -json PROGRAM...`, slurped, into a CycloneDX document. It has neither a
# time nor a serial number, so that it is reproducible. $sums has the lines of sha256sum for the programs.
def purl: "pkg:golang/\(.Path)@\(.Version | @uri)";
def modules: [{Path: "stdlib", Version: (.GoVersion | ltrimstr("go"))}, (.Deps[] | .Replace // .)];
def name: .Path | split("/") | last;

($sums | split("\n") | map({key: (split("/") | last), value: .[:64]}) | from_entries) as $sha256
| {
  bomFormat: "CycloneDX",
  specVersion: "1.5",
  version: 1,
  metadata: {
    component: {
      "bom-ref": "etcd-steward", type: "application", name: "etcd-steward", version: $version,
      licenses: [{license: {id: "Apache-2.0"}}]
    }
  },
  components: (
    map({
      "bom-ref": name, type: "application", name: name, version: $version,
      hashes: [{alg: "SHA-256", content: $sha256[name]}]
    })
    + (map(modules[]) | unique_by(purl) | map(
      {"bom-ref": purl, type: "library", name: .Path, version: .Version, purl: purl}
      + if .Sum then {properties: [{name: "go.sum", value: .Sum}]} else {} end
    ))
  ),
  dependencies: ([{ref: "etcd-steward", dependsOn: map(name)}] + map({ref: name, dependsOn: (modules | map(purl))}))
}
