# Prints each string of a JSON document after its path: {"a": [{"b": "c"}]} gives "a.0.b c". Escapes stay as they are.
BEGIN { RS = "\"" }
quoted {
    text = text $0
    slashes = 0
    while (slashes < length($0) && substr($0, length($0) - slashes, 1) == "\\") slashes++
    if (slashes % 2) { text = text "\""; next }
    if (is_key) name[depth] = text
    else {
        path = name[1]
        for (i = 2; i <= depth; i++) path = path "." name[i]
        print path, text
    }
    quoted = 0
    next
}
{
    for (i = 1; i <= length($0); i++) {
        mark = substr($0, i, 1)
        if (mark == "{" || mark == "[") { depth++; name[depth] = 0; is_key = in_object[depth] = (mark == "{") }
        else if (mark == "}" || mark == "]") depth--
        else if (mark == ":") is_key = 0
        else if (mark == "," && !(is_key = in_object[depth])) name[depth]++
    }
    quoted = 1
    text = ""
}
