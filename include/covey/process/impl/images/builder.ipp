// Applies the steps of a description.
#include <covey/process/detail/image_builder.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>
#include <span>
#include <system_error>

namespace covey::detail::images {

namespace {

std::string json_string(const std::string& text) {
    std::string quoted = "\"";
    for (const char each : text) {
        const auto code = static_cast<unsigned char>(each);
        quoted += code < ' ' || each == '"' || each == '\\' || each == '<' ? "\\u" + util::to_hex(code, 4) : std::string(1, each);
    }
    return quoted + "\"";
}

bool is_shell_name(std::string_view name) {
    return !name.empty() && (name[0] < '0' || name[0] > '9') &&
           name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_") == std::string_view::npos;
}

/// buildah gets the unpacked root as the first stage. Only the layer above it is kept, so the lower ones keep their hashes.
void add_command(const build_context& context, layered_image& to, const std::string& title, const words& script_and_arguments) {
    const layer_maker run = [&](const std::string& folder) {
        const std::string failure = "cannot build the image's step `" + title + "`";
        require_tool("buildah", failure);
        const held_folder root = unpack(context, to);
        if (find_program(to, root.path, "/bin/sh").empty()) throw image_error(failure + ": the image has no /bin/sh");
        words command{"-c", R"(cd "$0" || exit; while [ "$1" != -- ]; do export "$1"; shift; done; shift; exec /bin/sh -c "$@")",
                      to.directory.empty() ? "/" : to.directory, "HOME=/root", "PATH=" + to.search_path()};
        for (const std::string& each : to.environment) {
            if (is_shell_name(each.substr(0, each.find('=')))) command.push_back(each);
        }
        command.emplace_back("--");
        command.insert(command.end(), script_and_arguments.begin(), script_and_arguments.end());
        std::string text = "FROM scratch AS base\nCOPY . /\nFROM base\nRUN [\"/bin/sh\"";
        for (const std::string& each : command) text.append(",").append(json_string(each));
        write_text(folder + ".containerfile", text + "]\n");
        context.report("running " + title);
        words argv = buildah_command();
        argv.insert(argv.end(), {"--layers=false", "--ignorefile=/dev/null", "--file", folder + ".containerfile", root.path});
        context.run(argv, failure, tool_output::shown, parent_of(folder));
        layered_image result;
        result.layers = read_oci_layout(folder).layers;
        if (result.layers.size() > 2) throw image_error(failure + ": buildah has made more layers than it was asked for");
        remove_tree(result.layers.front().path);
        result.layers.erase(result.layers.begin());
        return result;
    };
    const std::string key = hash_of_fields({"command", to.digest(), hash_of_fields(script_and_arguments)});
    add_layers(to, cached_build(context, key, context.options().rebuilds, run));
}

void add_apt(const build_context& context, layered_image& to, const words& packages) {
    words command{
        "export DEBIAN_FRONTEND=noninteractive; apt='apt-get -o APT::Sandbox::User=root'; "
        "$apt update && $apt install -y --no-install-recommends -- \"$@\" && $apt clean && rm -rf /var/lib/apt/lists/*",
        "sh"};
    std::string title = "apt-get install";
    for (const std::string& each : packages) title.append(" ").append(command.emplace_back(each));
    add_command(context, to, title, command);
}

/// A layer replaces whatever is in its way, so this follows the image's links first, such as /bin to /usr/bin.
void place_file(const std::string& root, const std::string& tree, const step& file) {
    const std::string& path = file.words[0];
    const bool is_directory = file.words[1] == "directory";
    const std::string place = is_directory ? resolve_in(root, path) : resolve_in(root, parent_of(path)) + path.substr(path.rfind('/'));
    if (!is_directory && (type_of(root + resolve_in(root, path)) == S_IFDIR || type_of(tree + place) == S_IFDIR))
        throw image_error("cannot add the file " + path + ": the image has a folder there");
    for (std::string each = is_directory ? place : parent_of(place); each.size() > 1; each = parent_of(each)) {
        if (type_of(root + each) == S_IFREG || type_of(tree + each) == S_IFREG)
            throw image_error(std::string("cannot add ").append(path).append(": ").append(each).append(" is a file in the image"));
    }
    make_directories(tree + (is_directory ? place : parent_of(place)));
    if (!is_directory) write_text(tree + place, file.words[2], file.words[1] == "executable" ? 0755 : 0644);
}

void add_files(const build_context& context, layered_image& to, std::span<const step> files) {
    hasher key;
    key.add_field("files");
    key.add_field(to.digest());
    for (const step& each : files) {
        for (const std::string& word : each.words) key.add_field(word);
    }
    const layer_maker write = [&](const std::string& folder) {
        const held_folder root = unpack(context, to);
        for (const step& each : files) place_file(root.path, folder + ".tree", each);
        layered_image result;
        result.layers.push_back(pack_layer(context, folder + ".tree", folder));
        return result;
    };
    add_layers(to, cached_build(context, key.finish(), false, write));
}

/// "$NAME" and "${NAME}" in the value of NAME stand for its value so far.
void add_variable(layered_image& to, const std::string& name, const std::string& given) {
    const std::string old = name == "PATH" ? to.search_path() : to.variable(name);
    std::string value;
    for (std::string_view left = given; !left.empty();) {
        const bool is_plain =
            left.starts_with("$" + name) && (left.size() == name.size() + 1 || !is_shell_name(left.substr(1, name.size() + 1)));
        const std::size_t length = is_plain ? name.size() + 1 : left.starts_with("${" + name + "}") ? name.size() + 3 : 0;
        value += length != 0 ? old : left.substr(0, 1);
        left.remove_prefix(std::max<std::size_t>(length, 1));
    }
    to.set_variable(name, value);
}

/// A description may have come from another peer.
void check_step(const step& each, bool has_base) {
    const step_kind kind = each.kind;
    const bool is_list = kind == step_kind::apt || kind == step_kind::pip || kind == step_kind::conda;
    const std::size_t count = kind == step_kind::file ? 3 : kind == step_kind::variable ? 2 : 1;
    const bool has_path = kind == step_kind::file || kind == step_kind::directory;
    if (kind > step_kind::directory || (is_list ? each.words.empty() : each.words.size() != count) ||
        (has_path && !each.words[0].starts_with('/')))
        throw image_error("the image has a step that this build of covey does not know");
    if (!has_base && kind != step_kind::pip && kind != step_kind::conda && kind != step_kind::variable)
        throw image_error("an image with files, commands or apt packages needs a base; start with covey::image::from");
}

}  // namespace

words layered_image::hashes() const {
    words all;
    for (const layer& each : layers) all.push_back(each.hash);
    return all;
}

std::string layered_image::digest() const {
    return hash_of_fields({hash_of_fields(hashes()), hash_of_fields(environment), directory, has_base ? "base" : "host"});
}

std::string layered_image::variable(const std::string& name) const { return launching::value_in(environment, name).value_or(""); }

void layered_image::set_variable(const std::string& name, const std::string& value) {
    std::erase_if(environment, [&](const std::string& each) { return each.starts_with(name + "="); });
    environment.push_back(name + "=" + value);
}

void layered_image::prepend(const std::string& name, const std::string& folder) {
    const std::string old = name == "PATH" ? search_path() : variable(name);
    set_variable(name, old.empty() ? folder : folder + ":" + old);
}

std::string layered_image::search_path() const { return variable("PATH").empty() && has_base ? default_path : variable("PATH"); }

void add_layers(layered_image& to, const layered_image& added) {
    to.layers.insert(to.layers.end(), added.layers.begin(), added.layers.end());
    to.holds.insert(to.holds.end(), added.holds.begin(), added.holds.end());
}

layered_image builder::build(const build_context& context, const image& description) {
    if (description.empty()) throw image_error("cannot prepare an empty image; start with covey::image::from");
    const std::vector<step>& steps = description.m_steps;
    const bool has_base = !description.m_base.empty();
    for (const step& each : steps) check_step(each, has_base);
    layered_image built = has_base ? build_base(context, description.m_base) : layered_image();
    built.has_base = has_base;
    for (auto each = steps.begin(); each != steps.end();) {
        auto next = each + 1;
        while (each->kind == step_kind::file && next != steps.end() && next->kind == step_kind::file) ++next;
        switch (each->kind) {
            case step_kind::apt: add_apt(context, built, each->words); break;
            case step_kind::pip: add_pip(context, built, each->words); break;
            case step_kind::conda: add_conda(context, built, each->words); break;
            case step_kind::file: add_files(context, built, {each, next}); break;
            case step_kind::command: add_command(context, built, each->words[0], each->words); break;
            case step_kind::variable: add_variable(built, each->words[0], each->words[1]); break;
            case step_kind::directory: built.directory = each->words[0]; break;
        }
        each = next;
    }
    return built;
}

}  // namespace covey::detail::images

namespace covey {

prepared_image prepare_image(const image& description, const prepare_options& options) {
    namespace images = detail::images;
    try {
        const images::build_context context(options);
        images::layered_image built = images::builder::build(context, description);
        images::held_folder root = images::unpack(context, built);
        const std::string digest = "sha256:" + built.digest();
        const std::string path = built.search_path();
        built.set_variable("PATH", built.has_base ? path : path + (path.empty() ? "" : ":") + images::default_path);
        if (!built.has_base) images::make_directories(root.path + prepared_image::packages_path);
        // A later call needs the layers' descriptions to find the root.
        built.holds.push_back(std::move(root.hold));
        return {std::move(root.path),
                std::move(built.environment),
                built.directory.empty() ? "/" : built.directory,
                digest,
                std::make_shared<const std::vector<std::shared_ptr<const void>>>(std::move(built.holds)),
                built.has_base};
    } catch (const std::system_error& e) {
        throw image_error(std::string("cannot prepare the image: ") + e.what());
    }
}

}  // namespace covey
