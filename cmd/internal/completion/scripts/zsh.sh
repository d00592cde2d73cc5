#compdef meshswarm
# zsh completion for meshswarm
_meshswarm() {
    local line word help
    local -a found shown going going_shown
    for line in "${(@f)$("${words[1]}" __complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
        [[ -z $line ]] && continue
        word=${line%%$'\t'*} help=${line#*$'\t'}
        if [[ $word == :files ]]; then
            [[ $PREFIX == --*=* ]] && compset -P '*='
            _files
        elif [[ $word == *[=.] ]]; then
            going+=("$word") going_shown+=("$word")
        else
            found+=("$word") shown+=("$word${help:+  -- $help}")
        fi
    done
    (( $#going )) && compadd -Q -S '' -d going_shown -- "${going[@]}"
    (( $#found )) && compadd -Q -l -d shown -- "${found[@]}"
    return 0
}
if [[ $funcstack[1] == _meshswarm ]]; then
    _meshswarm "$@"
else
    compdef _meshswarm meshswarm
fi
