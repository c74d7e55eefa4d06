#include <peerd/volumes/folder_update.hpp>

#include <peerd/records/record_store.hpp>

#include <covey/util/hex.hpp>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

struct folder_slot {
    folder_slot(int root, const std::string& path) : name(volumes::name_in_parent(path)), parent(volumes::open_parent(root, path)) {}

    std::optional<volumes::local_file> find() const {
        struct stat status{};
        if (fstatat(parent.get(), name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0) return std::nullopt;
        return volumes::describe_file(status);
    }

    std::string name;
    covey::util::descriptor parent;
};

std::array<timespec, 2> times_of_entry(const volumes::file_entry& entry) {
    const volumes::file_time time = entry.modified.value_or(volumes::file_time());
    return {{{0, UTIME_OMIT}, {time.seconds, time.nanoseconds}}};
}

}  // namespace

folder_update::folder_update(covey::util::descriptor folder, volumes::file_changes changes, std::uint32_t owner, bool is_write_protected)
    : m_folder(std::move(folder)), m_changes(std::move(changes)), m_owner(owner), m_is_write_protected(is_write_protected) {
    if (m_is_write_protected) fchmod(m_folder.get(), 0700);
}

folder_update::~folder_update() {
    for (const auto& each : m_prepared) unlinkat(m_folder.get(), each.second.c_str(), 0);
    if (m_is_write_protected) fchmod(m_folder.get(), 0500);
}

void folder_update::set_attributes(int file, const std::string& path, const volumes::file_entry& entry) const {
    if ((m_owner != 0 && fchown(file, m_owner, m_owner) != 0) || fchmod(file, entry.mode & (m_is_write_protected ? ~0222U : ~0U)) != 0 ||
        futimens(file, times_of_entry(entry).data()) != 0)
        volumes::throw_file_error("set the time and mode of", path);
}

void folder_update::prepare(const std::string& source) {
    const std::string prefix = ".covey-" + covey::util::to_hex(random_id()) + "-";
    for (const auto& [path, entry] : m_changes) {
        if (!entry || entry->kind == volumes::entry_kind::folder) continue;
        const std::string& name = m_prepared.emplace(path, prefix + std::to_string(m_prepared.size())).first->second;
        if (entry->kind == volumes::entry_kind::link) {
            if (symlinkat(entry->target.c_str(), m_folder.get(), name.c_str()) != 0) volumes::throw_file_error("create", path);
            utimensat(m_folder.get(), name.c_str(), times_of_entry(*entry).data(), AT_SYMLINK_NOFOLLOW);
            continue;
        }
        const covey::util::descriptor from = volumes::open_below(volumes::open_folder(source).get(), path, O_RDONLY);
        const covey::util::descriptor to = volumes::open_below(m_folder.get(), name, O_RDWR | O_CREAT | O_EXCL);
        struct stat status{};
        if (!from || !to || fstat(from.get(), &status) != 0) volumes::throw_file_error("copy", path);
        update_copy(from.get(), status, to, path, {});
        set_attributes(to.get(), path, *entry);
    }
}

void folder_update::apply(const std::function<void(const std::string&, std::optional<volumes::file_stamp>)>& on_done) {
    const auto open_inner = [this](const std::string& path) { return volumes::open_below(m_folder.get(), path, O_RDONLY | O_DIRECTORY); };
    const auto report = [&](const std::string& path) { on_done(path, folder_slot(m_folder.get(), path).find().value().stamp); };
    for (const auto& each : m_changes) {
        struct stat status{};
        if (const covey::util::descriptor inner = open_inner(each.first); inner && fstat(inner.get(), &status) == 0)
            fchmod(inner.get(), status.st_mode | S_IRWXU);
    }
    for (auto each = m_changes.rbegin(); each != m_changes.rend(); ++each) {
        const auto& [path, entry] = *each;
        const folder_slot slot(m_folder.get(), path);
        const std::optional<volumes::local_file> found = slot.find();
        if (entry && (!found || found->entry.kind == entry->kind)) continue;
        // A folder stays if the program has new files in it.
        const int how = found && found->entry.kind == volumes::entry_kind::folder ? AT_REMOVEDIR : 0;
        if (found && unlinkat(slot.parent.get(), slot.name.c_str(), how) != 0 && (entry || errno != ENOTEMPTY))
            volumes::throw_file_error("remove", path);
        on_done(path, std::nullopt);
    }
    for (const auto& [path, entry] : m_changes) {
        if (!entry) continue;
        const folder_slot slot(m_folder.get(), path);
        if (entry->kind == volumes::entry_kind::folder) {
            if (mkdirat(slot.parent.get(), slot.name.c_str(), S_IRWXU) != 0 && errno != EEXIST) volumes::throw_file_error("create", path);
            continue;
        }
        if (renameat(m_folder.get(), m_prepared.at(path).c_str(), slot.parent.get(), slot.name.c_str()) != 0)
            volumes::throw_file_error("replace", path);
        m_prepared.erase(path);
        report(path);
    }
    for (auto each = m_changes.rbegin(); each != m_changes.rend(); ++each) {
        const auto& [path, entry] = *each;
        if (!entry || entry->kind != volumes::entry_kind::folder) continue;
        set_attributes(open_inner(path).get(), path, *entry);
        report(path);
    }
}

}  // namespace peerd
