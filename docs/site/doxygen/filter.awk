# What doxygen reads in place of a file, line for line, so that its warnings name the right ones: headers become members of their room's
# topic, and their first line the description of the file; READMEs become the topics' text. `top` is the repository's folder.
function slug(text) {
    text = tolower(text)
    gsub(/[^a-z0-9 _-]/, "", text)
    gsub(/ /, "-", text)
    return text
}

# The id under which the text of this path stands; nothing for what is no part of the reference.
function id_of(path) {
    sub(/^(\.\/)+/, "", path)
    while (sub(/[^\/]+\/\.\.\//, "", path)) {}
    sub(/\/?README\.md$/, "", path)
    sub(/\/$/, "", path)
    if (path == "docs/site/doxygen") return "index"
    if (path == "include/covey") return "house"
    if (path == "include/covey/rl/libtorch") return "room_rl"
    if (path ~ /^include\/covey\/[a-z]+$/) return "room_" substr(path, 15)
    if (path == "examples") return "programs"  # doxygen has a page examples
    return ""
}

# The address of a page of the manual in the site. Nothing for other files, or without a site.
function manual_page(path) {
    while (sub(/[^\/.][^\/]*\/\.\.\//, "", path)) {}
    if (manual == "") return ""
    if (path == "docs/README.md") return manual "index.html"
    if (path !~ /^docs\/(tutorials|how-to|concepts|reference)\/.*\.md$/) return ""
    return manual substr(path, 6, length(path) - 8) ".html"
}

# Links to other READMEs lead to their place here, and those to the manual into the site; of those to other files the text remains.
function relinked(line, out, text, target, anchor, id, name) {
    out = ""
    while (match(line, /\]\([^) ]+\)/)) {
        text = substr(line, 1, RSTART)
        target = substr(line, RSTART + 2, RLENGTH - 3)
        line = substr(line, RSTART + RLENGTH)
        if (text ~ /!\[[^\[]*$/) sub(/.*\//, "", target)  # a picture, which IMAGE_PATH finds
        else if (own_id == "programs" && target ~ /^[a-z_]+\.(cpp|cu)$/) {
            examples[target] = 1
            target = "@ref " target
            gsub(/`/, "", text)
        } else if (target !~ /^https?:/) {
            anchor = target
            if (!sub(/^[^#]*#/, "", anchor)) anchor = ""
            sub(/#.*/, "", target)
            id = target == "" ? own_id : id_of(folder target)
            if (id != "") {
                target = "@ref " id (anchor == "" ? "" : "_" anchor)
                match(text, /\[[^\[]*$/)
                name = substr(text, RSTART)
                gsub(/`/, "", name)  # doxygen would show them
                text = substr(text, 1, RSTART - 1) name
            } else if ((target = manual_page(folder target)) != "") {
                match(text, /\[[^\[]*$/)
                name = substr(text, RSTART + 1, length(text) - RSTART - 1)
                out = out substr(text, 1, RSTART - 1) "<a href=\"" target (anchor == "" ? "" : "#" anchor) "\">" name "</a>"
                continue
            }
        }
        if (target != "") out = out text "(" target ")"
        else {
            # the opening bracket goes as well
            match(text, /\[[^\[]*$/)
            out = out substr(text, 1, RSTART - 1) substr(text, RSTART + 1, length(text) - RSTART - 1)
        }
    }
    return out line
}

function close_topic() {
    $0 = "/** @} */ " $0
    is_open = 0
}

BEGIN {
    path = substr(ARGV[1], length(top) + 2)
    folder = path
    sub(/detail\//, "", folder)
    sub(/[^\/]*$/, "", folder)
    own_id = id_of(folder)
}

path ~ /\.md$/ {
    if ($0 ~ /^```/) {
        fenced = !fenced
        if (fenced && $0 !~ /^```(cpp|cmake|python)/) $0 = "```{.unparsed}"  # or it is coloured as C++
    } else if (!fenced && NR == 1) {
        sub(/^# */, "")
        sub(/\/$/, "")
        if (own_id ~ /^(house|room_.*)$/) $0 = "@defgroup " own_id " " $0
        else if (own_id == "index") $0 = "@mainpage " $0
        else $0 = "@page " own_id " " $0
    } else if (!fenced && sub(/^#/, "")) $0 = $0 " {#" own_id "_" slug(substr($0, index($0, " ") + 1)) "}"
    else if (!fenced) $0 = relinked($0)
    print "/// " $0
    next
}

NR == 1 { sub(/^\/\//, "/** @file \\ilinebr @ingroup " own_id " \\ilinebr") }
/^#pragma once$/ { $0 = "*/" }
/^namespace detail \{$/ { in_detail = 1 }
/^\}  \/\/ namespace detail$/ { in_detail = 0 }
# Namespaces within covey:: are to be named here if they have public names.
/^namespace (covey[a-z:]*|place|profile) \{$/ {
    if (is_open) close_topic()
    $0 = $0 " /** @addtogroup " own_id " \\ilinebr @{ */"
    is_open = 1
    opened_at = NR
}
# A namespace of a few declarations ends without a comment.
/^\}$/ && is_open && NR == opened_at + 2 { close_topic() }
# What follows are members of classes, which are shown there.
/^[a-z][^(=]*[a-z>]::~?[a-z_]+\(/ && !/;$/ && is_open && !in_detail { close_topic() }
/^\}  \/\/ namespace (covey|place|profile)/ && is_open { close_topic() }
# doxygen 1.9 says nothing of concepts without a comment, but of commands that it does not know.
/^concept / && !has_comment && !in_detail { $0 = "/** @concept_without_comment */ " $0 }
!/^template / { has_comment = /^\/\/\// }
/^ *(inline )?(detail::)?[a-z_]*awaiter(<[^ ]*>)? [a-z_]+\(/ { sub(/(detail::)?[a-z_]*awaiter(<[^ ]*>)?/, "awaitable") }
/\/\/\/.*[^\/a-z][a-z]+\/README\.md/ {
    match($0, /[a-z]+\/README\.md/)
    text = substr($0, RSTART, RLENGTH)
    $0 = substr($0, 1, RSTART - 1) "@ref " id_of("include/covey/" text) " \"" text "\"" substr($0, RSTART + RLENGTH)
}
{ print }

# Their sources, in which names lead to the reference, and whose names stand where that describes what they use.
END {
    for (file in examples) print "/** @example " file "\n*/"
}
