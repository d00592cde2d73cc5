# bash completion for meshswarm
_meshswarm() {
    local line=${COMP_LINE:0:COMP_POINT} cur=${COMP_WORDS[COMP_CWORD]} full word rest
    # For bash, the text after "=" or ":" is a separate word; for meshswarm it is not.
    full=${line##*[[:space:]]}
    case $cur in "=" | ":") cur= ;; esac
    rest=${full%"$cur"}
    COMPREPLY=()
    while IFS=$'\t' read -r word _; do
        if [ "$word" = :files ]; then
            while IFS= read -r word; do COMPREPLY+=("$word"); done < <(compgen -f -- "$cur")
            compopt -o filenames 2>/dev/null
            continue
        fi
        COMPREPLY+=("${word#"$rest"}")
    done < <("${COMP_WORDS[0]}" __complete --line "$line" 2>/dev/null)
    # An incomplete word, such as "web=" or "node.labels.", gets no space after it.
    case ${COMPREPLY[0]-} in *= | *.) compopt -o nospace 2>/dev/null ;; esac
}
complete -F _meshswarm meshswarm
