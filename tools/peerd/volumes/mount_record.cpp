#include <peerd/volumes/mount_record.hpp>

#include <covey/durable/detail/support.hpp>
#include <covey/process/detail/image_files.hpp>

#include <filesystem>
#include <fstream>

#include <unistd.h>

namespace peerd {

namespace {

constexpr std::string_view mount_record_magic = "CVYM";

void write_texts(covey::byte_writer& out, const std::vector<std::string>& all) {
    out.varint(all.size());
    for (const std::string& each : all) out.text(each);
}

std::vector<std::string> read_texts(covey::byte_reader& in) {
    std::vector<std::string> all;
    for (std::uint64_t count = in.varint(); count > 0; --count) all.emplace_back(in.text(in.left()));
    return all;
}

template <std::convertible_to<const mount_facts&> Facts>
auto texts_of_facts(Facts& facts, decltype((facts.job)) unused) {
    return std::array{&facts.job,  &facts.volume, &facts.folder,     &facts.workspace, &facts.path,     &facts.layer,
                      &facts.tree, &facts.boot,   &facts.writer.job, &unused,          &facts.writer.by};
}

std::string encode_recorded_commit(volumes::file_changes changes) {
    changes.erase("");
    covey::byte_buffer stored;
    covey::byte_writer(stored).text(covey::as_text(volumes::manifest::encode_delta(changes, {}, {}).view()));
    return std::string(covey::as_text(stored.view()));
}

}  // namespace

mount_record::mount_record(std::string path, const mount_facts& facts) : m_path(std::move(path)) {
    covey::byte_writer out(m_head);
    volumes::write_header(out, mount_record_magic);
    const std::string no_owner;
    for (const std::string* const each : texts_of_facts(facts, no_owner)) out.text(*each);
    out.varint(facts.writer.token);
    out.varint(facts.version);
    out.number(facts.began_ns);
    out.number(facts.may_commit);
    out.number(facts.privilege == mount_privilege::root);
    write_texts(out, facts.temporary_paths);
    out.varint(facts.overlays.size());
    for (const auto& [folder, layers] : facts.overlays) {
        out.text(folder);
        write_texts(out, layers);
    }
    covey::detail::images::make_directories(covey::detail::images::parent_of(m_path));
    covey::detail::images::write_text(m_path, covey::as_text(m_head.view()), 0600);
}

mount_record::~mount_record() { unlink(m_path.c_str()); }

void mount_record::add_commit(const volumes::file_changes& changes, const volumes::file_changes& all) noexcept try {
    constexpr std::size_t min_bytes_to_compact = 256 << 10;
    if (m_added_bytes <= std::max(m_whole_bytes, min_bytes_to_compact)) {
        const std::string added = encode_recorded_commit(changes);
        m_added_bytes += added.size();
        if ((std::ofstream(m_path, std::ios::app | std::ios::binary) << added << std::flush).good()) return;
        m_added_bytes = SIZE_MAX;  // nothing may follow a part of a commit
    }
    const std::string whole = std::string(covey::as_text(m_head.view())) + encode_recorded_commit(all), next = m_path + ".next";
    unlink(next.c_str());
    covey::detail::images::write_text(next, whole, 0600);
    std::filesystem::rename(next, m_path);
    m_whole_bytes = whole.size();
    m_added_bytes = 0;
} catch (const std::exception&) {
    // The next commit writes it as a whole.
}

mount_record::contents mount_record::read(const std::string& path) {
    const std::string stored = covey::detail::images::read_text(path, std::filesystem::file_size(path));
    covey::byte_reader in(covey::as_bytes_view(stored));
    volumes::read_header(in, mount_record_magic, path);
    contents found;
    mount_facts& facts = found.facts;
    std::string owner;
    for (std::string* const each : texts_of_facts(facts, owner)) *each = in.text(in.left());
    facts.writer.token = in.varint();
    facts.version = in.varint();
    facts.began_ns = in.number<std::int64_t>();
    facts.may_commit = in.number<bool>();
    facts.privilege = in.number<bool>() ? mount_privilege::root : mount_privilege::user;
    facts.temporary_paths = read_texts(in);
    for (std::uint64_t count = in.varint(); count > 0; --count) {
        const std::string folder(in.text(in.left()));
        facts.overlays[folder] = read_texts(in);
    }
    try {
        while (!in.empty()) {
            for (auto& [name, entry] : volumes::manifest::decode_delta(covey::as_bytes_view(in.text(in.left())), path).changes)
                found.committed.insert_or_assign(name, std::move(entry));
        }
    } catch (const std::runtime_error&) {
        // The last one was cut off.
    }
    return found;
}

}  // namespace peerd
