package shell

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/host/conf"
)

// TestAgainstBash checks that bash passes the same arguments to a program wherever evaluation claims to know
// them.
func TestAgainstBash(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("needs bash")
	}
	dir := t.TempDir()
	put := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	put("x", "#!/bin/bash\nprintf '%s\\n' \"$@\" \"A=$A\" \"$PWD\"\n")
	put("conf", "# c\nexport A=\"file 1\"\nB='$A'\n")
	for _, text := range bashScripts {
		text = "cd " + dir + "\n" + text
		cmd := exec.Command(bash, "-c", text, "/opt/s.sh", "one", "two words", "--data=/data/x")
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + dir + ":/usr/bin:/bin"}
		out, _ := cmd.Output()
		did, err := Run(Script{
			Text: text, File: "/opt/s.sh", Files: conf.Tree("/"), Given: conf.Given{
				Dir:  dir,
				Args: conf.FromScript("", []string{"/opt/s.sh", "one", "two words", "--data=/data/x"}),
			},
		})
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		var got strings.Builder
		clear := true
		for _, c := range did.Commands {
			clear = clear && c.Args[0].Unclear == ""
			if filepath.Base(c.Args[0].Text) != "x" {
				continue
			}
			for _, w := range c.Args[1:] {
				clear = clear && w.Unclear == ""
				got.WriteString(w.Text + "\n")
			}
			clear = clear && c.Doubt == "" && c.DirUnclear == "" && c.Env["A"].Unclear == ""
			got.WriteString("A=" + c.Env["A"].Value + "\n" + c.Dir + "\n")
		}
		if !clear {
			if strings.Contains(text, "#clear") {
				t.Errorf("%s\nis unclear; bash says\n%s", text, out)
			}
			continue
		}
		if got.String() != string(out) {
			t.Errorf("%s\n got %q\nwant %q", text, got.String(), out)
		}
	}
}

// bashScripts are forms that start scripts have. #clear marks those that must be understood.
var bashScripts = []string{
	`D=/data/w; x "${D//\/data/\/srv}" ${D//\/data/\/srv} ${D/a/b} ${D%/*} ${D##*/} ${D:1:4} ${#D} #clear`,
	`D=a.b.c; x ${D%%.*} ${D#*.} ${D^^} ${D^} "${D//./ }" ${D/./\ } #clear`,
	`D=a.b.c; x ${D/%c/d}; x ${D/#a/z}`,
	`while [[ $# -gt 0 ]]; do case "$1" in --data=*) A="${1#*=}"; shift ;; *) shift ;; esac; done; x "$A" #clear`,
	`while getopts "n:d:v" o; do case $o in n) N=$OPTARG;; esac; done; shift $((OPTIND-1)); x "$N" "$@"`,
	`set -- -n m1 -v -d /data rest; while getopts "n:d:v" o; do case $o in n) N=$OPTARG;; d) D=$OPTARG;; esac; done; shift $((OPTIND-1)); x "$N" "$D" "$@" #clear`,
	`set -- -nm1 -vd/data -- rest; while getopts ":n:d:v" o; do case $o in n) N=$OPTARG;; d) D=$OPTARG;; \?) exit 1;; esac; done; shift $((OPTIND-1)); x "$N" "$D" "$@" #clear`,
	`set -- -q -n; while getopts ":n:" o; do R="$R$o$OPTARG"; done; x "$R" $OPTIND #clear`,
	`L=(a "b c" d); x "${L[1]}" "${#L[@]}" "${L[*]}" "${L[@]:1}" "${L[-1]}"`,
	`L=(a b); L[1]=c; x "${L[@]}"`,
	`declare -A M=([a]=1 [b]=2); x "${M[b]}" "${M[a]}"`,
	`declare -A M; M[a]=1; M[b]=2; K=b; x "${M[$K]}"`,
	`IFS=,; L=(a b c); x "${L[*]}" "$*"; S=1,2,3; x $S #clear`,
	`IFS=, read -r P Q <<< "u,v"; x "$P" "$Q"`,
	`printf -v A '%s=http://%s:2380' m1 10.0.0.1; export A; x "$A"`,
	`A=$(printf '%s,' a b c); x "${A%,}" #clear`,
	`A=$(echo "a b" | tr ' ' ','); x "$A"`,
	`A=$(echo a_b | sed 's/_/-/'); x "$A"`,
	"A=$(cat <<E\nh $1 \\$x\nE\n); x \"$A\"",
	"A=`echo hi`; x $A #clear",
	`A=~; x "$A" ~/x`,
	`x a{1,2}b {1..3} "a{1,2}" #clear`,
	`x "a\nb" 'a\nb' a\nb $'a\tb' "\$A" "\\" #clear`,
	`x --a= "" '' $NONE "$NONE" #clear`,
	`A="x  y"; x $A "$A" #clear`,
	`A='*'; x "$A"; A='con*'; x $A con? #clear`,
	`. ./conf; x "$A" "$B" #clear`,
	`source conf; x "$A"`,
	`f() { local A=in; x "$A"; }; A=out; f; x "$A" #clear`,
	`f() { A=in; }; A=out; f; x "$A" #clear`,
	`f() { echo "v$1"; }; x "$(f 1)" #clear`,
	`f() { return 1; }; f && x no; f || x yes; if ! f; then x neg; fi #clear`,
	`f() { [ "$1" = a ]; }; if f a; then x 1; else x 2; fi; if f b; then x 3; else x 4; fi #clear`,
	`A=1; (A=2; x $A); x $A; { A=3; }; x $A #clear`,
	`A=1; echo q | while read l; do A=$l; done; x $A`,
	`for i in 1 2 3; do [ $i = 2 ] && continue; A="$A$i"; done; x "$A" #clear`,
	`for ((i=0;i<3;i++)); do A="$A$i"; done; x "$A"`,
	`i=0; while [ $i -lt 3 ]; do A="$A$i"; i=$((i+1)); done; x "$A" #clear`,
	`i=0; until [ $i -ge 3 ]; do let i++; done; x "$i"`,
	`i=5; ((i+=2)); x $i $((i*2)) $((i>3?1:0)) #clear`,
	`case one in o*|t*) x 1 ;;& *e) x 2 ;; *) x 3 ;; esac`,
	`case one in one) x 1 ;& two) x 2 ;; *) x 3 ;; esac`,
	`case "$1" in [a-n]*) x a ;; [!a-n]*) x b ;; esac #clear`,
	`[ -n "$NONE" ] || A=d; export A; x "$A" #clear`,
	`[ -z "${NONE:-}" -a 1 = 1 ] && x and; [ 1 = 2 -o 2 = 2 ] && x or; test 3 -gt 2 && x gt`,
	`[[ a1 =~ ^a([0-9])$ ]] && x "${BASH_REMATCH[1]}"`,
	`[[ $1 == "one" && ( -f conf || -d /none ) ]] && x y #clear`,
	`[[ -v NONE ]] || x unset; [[ b > a ]] && x gt`,
	`set -u; x "${NONE-}"`,
	`set -e; [ -f /none ] && x no; x a`,
	`A=1 B=2 x "$A" "$B"`,
	`export A; A=late; x; unset A; x`,
	`readonly A=r; declare -x A; x`,
	`set -a; A=auto; set +a; x`,
	`A+=a; A+=b; export A; x`,
	`eval "A=\$1"; x "$A" #clear`,
	`V=A; A=ind; x "${!V}"`,
	`export "A=q r"; x #clear`,
	`x "${1}" "${@:2}" "$#" "${*: -1}"`,
	`set -- "$@" more; x "$@" #clear`,
	`shift 2; x "$@" "$0" #clear`,
	`x "$(dirname "$0")" "$(basename "$0" .sh)" "${0##*/}" #clear`,
	`cd / && x; cd - >/dev/null; x`,
	`pushd / >/dev/null; x; popd >/dev/null; x`,
	`exec x last; x never #clear`,
	`x a; exit 0; x b #clear`,
	`if false; then x 1; elif true; then x 2; else x 3; fi #clear`,
	`true && false || x c; false && true; x d #clear`,
	`A=$(false) || A=fallback; x "$A"`,
	`A=${NONE:-$(echo dyn)}; x "$A" #clear`,
	`A="${NONE:-"a b"}"; x "$A" ${NONE:-c d} "${NONE:-c d}" #clear`,
	`x "a""b"'c'd #clear`,
	`x a \
  b # comment
x c #clear`,
	`A=$'l1\nl2'; x "$A"; x $A #clear`,
	`while read -r k v; do [ "$k" = b ] && A=$v; done <<< "b 7"; x "$A"`,
	`while IFS== read -r k v; do export "$k=$v"; done < <(echo A=8); x`,
	`mapfile -t L < conf; x "${L[0]}"`,
	`function g { x "fn $1"; }; g 1 #clear`,
	`A=abc; [[ $A = a* ]] && x glob; [ "$A" = "a*" ] || x literal #clear`,
	`A=; x "${A:-e}" "${A-e}" "${A:+s}" "${A+s}" #clear`,
	`x "$((0x10))" "$((010))" "$((2**3))"`,
	`A=08; x $((10#$A + 1))`,
	`time x t 2>/dev/null`,
	`! x neg`,
	`x "$_" >/dev/null; command x c; builtin echo >/dev/null; env x e; env A=5 x f`,
	`A=a,b,c; IFS=, read -ra L <<< "$A"; x "${L[1]}"`,
	`A=a:b; x ${A//:/ } "${A//:/,}" #clear`,
	`A='a b'; set -- $A; x "$1" "$2" #clear`,
	`A="--name 'a b'"; x $A; eval x $A #clear`,
	`A=1; [ "$A" = 1 ] && B=x || B=y; x "$B" #clear`,
	`[ -f /none ] && B=x || B=y; x "$B" #clear`,
	`if [ ! -f /none ]; then x new; fi #clear`,
	`if [[ ! -d /none && -n "$1" ]]; then x new; fi #clear`,
	`A=$(cat conf | grep -v '^#' | head -1); x "$A"`,
	`A=$(grep '^B=' conf | cut -d= -f2); x "$A" #clear`,
	`A="$(awk -F= '/^B/{print $2}' conf)"; x "$A"`,
	`A=$(wc -l < conf); x $A`,
	`A=$(ls | wc -l); x $A`,
	`A=$(date +%s); x ok`,
	`f() { local n=$1; shift; for i in "$@"; do echo -n "$n$i,"; done; }; A=$(f p 1 2); x "${A%,}" #clear`,
	`f() { local IFS=,; echo "$*"; }; x "$(f a b c)" #clear`,
	`join() { local d=$1; shift; local f=$1; shift; printf %s "$f" "${@/#/$d}"; }; x "$(join , a b c)"`,
	`A=(); for i in 1 2; do A+=("--e=http://h$i:1"); done; x "${A[@]}" "${#A[@]}" #clear`,
	`A=(1 2 3); x "${A[@]:0:2}" "${A[0]}" "$A" "${!A[@]}"`,
	`A=(1 2 3); unset 'A[1]'; x "${A[@]}"`,
	`A="a b"; B=($A); x "${B[1]}" #clear`,
	`read -r -a L <<< "q w"; x "${L[0]}"`,
	`A=x; A=$A:y; A+=:z; x "$A" #clear`,
	`A='a"b'; x "$A" "${A}" #clear`,
	`x "it's" 'say "hi"' "a'b'c" #clear`,
	`x $(echo a b) "$(echo a b)" #clear`,
	`x "$(printf 'a\nb\n')" #clear`,
	`A=$(printf '%s\n' b a | sort | tr '\n' ,); x "$A"`,
	`A=$(printf '%02d' 7); x $A $(printf '%s-%s' a b) #clear`,
	`printf '%s\n' "a" >/dev/null; x ok #clear`,
	`A=5; while ((A>3)); do ((A--)); done; x $A`,
	`A=5; until [ $A -le 3 ]; do A=$((A-1)); done; x $A #clear`,
	`n=0; for d in /usr /none /etc; do [ -d $d ] || continue; n=$((n+1)); last=$d; done; x $n $last #clear`,
	`for f in con* none*; do x "$f"; done`,
	`shopt -s nullglob; for f in none*; do x "$f"; done; x end`,
	`for a; do A=$a; done; x "$A" #clear`,
	`for a in "$@"; do case $a in --data=*) A=${a#--data=};; esac; done; x "$A" #clear`,
	`while [ "$1" ]; do A="$A<$1>"; shift; done; x "$A" #clear`,
	`until [ -z "$1" ]; do shift; done; x "$#" #clear`,
	`case $# in 3) x three;; *) x other;; esac #clear`,
	`set -- a "b c"; x "$2" "${#2}" #clear`,
	`x "${A:=dflt}" "$A"; x "${B:-$A}" #clear`,
	`A=a; B="${A}_b"; C=${B}c; x $A_b "$B" "$C" #clear`,
	`A=1 x; x "$A" #clear`,
	`A=1; f() { A=2 x; }; f; x "$A"`,
	`f() { exit 0; }; (f); x after #clear`,
	`f() { return 3; }; f; x $?`,
	`f; x after 2>/dev/null`,
	`f() { g; }; g() { x inner; }; f #clear`,
	`{ x a; x b; } 2>&1 #clear`,
	`x a & wait; x b #clear`,
	`x a; [ $? -eq 0 ] && x zero`,
	`[ -x ./x ] && ./x run #clear`,
	`P=$(command -v x); "$P" found #clear`,
	`P=$(which x) || exit 1; exec $P found #clear`,
	`A="--a=1 --b='2 3'"; eval "x $A" #clear`,
	`A='$1'; eval x "$A" #clear`,
	`A=$(eval echo one); x $A #clear`,
	`. ./conf && x "$A" #clear`,
	`[ -e conf ] && . ./conf; x "$A" #clear`,
	`set -a && . ./conf && set +a; x #clear`,
	`export $(grep -v '^#' conf | grep B); x "$B"`,
	`source <(echo A=7); x "$A"`,
	`A=/a/b.c; x "$(dirname $A)" "$(basename $A .c)" "${A##*.}" #clear`,
	`A=b; x "${A/b/\$1}" "${A/b/x y}" "${A//[a-c]/z}" #clear`,
	`A=HeLLo; x ${A,,} ${A^^} ${A,} #clear`,
	`A=abcdef; x ${A:2} ${A: -2} ${A:1:2} #clear`,
	`A=x.y.z; IFS=. read -r a b c <<EOF
$A
EOF
x "$b"`,
	`IFS=:; set -- $(echo a:b); x "$1" "$2" #clear`,
	`IFS=$'\n'; A=$'a b\nc'; set -- $A; x "$1" "$2" #clear`,
	`x one #two
x "#three" a#b #clear`,
	`if x cond; then x then; fi`,
	`false || x alt2 #clear`,
	`A=0; [ $A ] && x set; [ ! $A ] || x notempty #clear`,
	`[ a ] && [ ! b ] || x c #clear`,
	`test -z "$NONE" -a -n "$1" && x both #clear`,
	`[[ "a b" == "a b" ]] && x eq; [[ abc == a?c ]] && x pat; [[ 10 -gt 9 ]] && x num #clear`,
	`[[ x1 =~ ^x[0-9]+$ ]] && x re; [[ foo =~ o+ ]] && x "${BASH_REMATCH[0]}"`,
	`declare A=d; declare -r B=r; typeset C=t; x $A$B$C #clear`,
	`declare -i N=3+4; x $N`,
	`readonly A=1; x $A #clear`,
	`A=1; unset A; x "${A-unset}" #clear`,
	`f() { unset A; }; A=1; f; x "${A-unset}" #clear`,
	`f() { local A; x "${A-unset}"; }; A=1; f`,
	`f() { local A=$A; A=${A}2; x $A; }; A=1; f; x $A`,
	`f() { x "$FUNCNAME"; }; f`,
	`x {a,b}{1,2} {a..c} a{b,}c #clear`,
	`x "$((1+1))" "$[2+3]" $((5/2)) $((5%3)) $((1<2&&3>2)) #clear`,
	`A=3; x $((A*A)) $((A++)) $A $((--A)) $((A=9)) $A`,
	`x "${A:-"in 'q'"}" "${A:-'s'}"`,
	`cat > made <<EOF
A=made$1
EOF
. ./made; x "$A"`,
	`echo "A=3" > gen; . ./gen; x $A`,
	`tee gen2 <<< "A=4" >/dev/null; source gen2; x $A`,
	`mkdir -p d && cd d && x in`,
	`A=$(cd / && pwd); x $A; x #clear`,
	`(cd /; x sub); x top #clear`,
	`exec 3>&1; x fd`,
	`exec >/dev/null 2>&1; A=1`,
	`coproc true; x co`,
	`select a in 1; do break; done </dev/null; x sel`,
	`let A=3; let A+=2; x $A`,
	`((A=4)) && x $A; ((0)) || x zero`,
	`[ 08 -eq 8 ] && x oct`,
	`printf -v A %s b; x $A`,
	`A=('a b' c); x "${A[*]}" "${A[@]/a/z}" "${A[@]#a}"`,
	`A=a; A[1]=b; x "${A[@]}"`,
	`A=1; B=A; x ${!B}`,
	`PA=1; PB=2; x ${!P*}`,
	`x "${1:+has}" "${9:+has}" "${9-none}" #clear`,
	`x "${1?}" "${1:?msg}" #clear`,
	`set -o nounset -o errexit; x ok #clear`,
	`set -euo pipefail; x ok #clear`,
}
