#pragma once

#include <covey/call/detail/exception_table.hpp>
#include <covey/wire/demangle.hpp>

#include <atomic>
#include <utility>

namespace covey::detail {

inline constexpr std::size_t max_exception_record = std::size_t{64} * 1024;  // the limit of a failure frame's text
inline constinit std::atomic<const exception_entry*> first_exception_entry{nullptr};

COVEY_INLINE exception_entry::exception_entry(const std::type_info& exposed, save_function to_bytes, load_function from_bytes)
    : type(exposed), name(demangle(exposed.name())), save(to_bytes), load(from_bytes) {
    while (!first_exception_entry.compare_exchange_weak(next, this)) {}
}

/// Returns null unless exactly one exposed type has this name. Types in unnamed namespaces can share one.
inline const exception_entry* find_exception_entry(std::string_view name) noexcept {
    const exception_entry* found = nullptr;
    for (const exception_entry* each = first_exception_entry.load(); each != nullptr; each = each->next) {
        if (each->name != name) continue;
        if (found != nullptr && found->type != each->type) return nullptr;
        found = each;
    }
    return found;
}

COVEY_INLINE std::string error_record(std::string message, const std::error_code& code) {
    if (code) message.append({'\0', static_cast<char>(code.value())});
    return message;
}

inline std::string exception_record(const std::exception& thrown) {
    if (typeid(thrown) == typeid(error)) return error_record(thrown.what(), static_cast<const error&>(thrown).code());
    const auto* const received = dynamic_cast<const received_exception*>(&thrown);
    const std::type_info& type = received != nullptr ? *received->exposed_type : reported_type(typeid(thrown));
    const exception_entry* entry = first_exception_entry.load();
    while (entry != nullptr && entry->type != type) entry = entry->next;
    std::string record = thrown.what();
    if (entry == nullptr) return record;
    try {
        byte_buffer members;
        entry->save(thrown, members);
        if (record.size() + members.size() >= max_exception_record) throw std::length_error("it exceeds 64 KiB");
        record.append(1, '\0').append(as_text(members.view()));
    } catch (const std::exception& e) {
        record.append(" (cannot send the exception as its own type: ").append(e.what()).append(")");
    }
    return record;
}

COVEY_INLINE std::string current_exception_record() noexcept {
    try {
        try {
            throw;
        } catch (const std::exception& e) {
            return exception_record(e);
        } catch (...) {
            return "(not a std::exception)";
        }
    } catch (...) {
        return {};
    }
}

COVEY_INLINE std::exception_ptr remote_exception(std::string type, std::string_view record, peer_id peer) {
    std::string message(message_of_record(record));
    const exception_entry* const entry = message.size() != record.size() ? find_exception_entry(type) : nullptr;
    try {
        if (entry != nullptr) return entry->load(remote_error(type, message, peer), as_bytes_view(record.substr(message.size() + 1)));
    } catch (const std::exception& e) {
        message.append(" (cannot receive the exception as its own type: ").append(e.what()).append(")");
    }
    std::error_code code;
    if (type == "covey::error" && record.size() == message.size() + 2)
        code = errc_from(static_cast<unsigned char>(record.back()), errc::bad_message);
    return std::make_exception_ptr(remote_error(std::move(type), std::move(message), peer, code));
}

COVEY_INLINE void throw_remote(std::string type, std::string_view record, peer_id peer) {
    std::rethrow_exception(remote_exception(std::move(type), record, peer));
}

}  // namespace covey::detail
