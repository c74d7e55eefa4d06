// Who has called a remote function, and how that person names things.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/common/owners.hpp>

#include <covey/call/context.hpp>
#include <covey/net/certificate.hpp>

namespace peerd {

/// A user has names of its own, and is limited to those. For every other caller, names are as stored.
struct caller {
    std::string name;  ///< in its certificate; empty with a key
    bool is_user = false;

    /// Returns the stored form of a name that this caller has given, which may be another owner's.
    std::string stored(const std::string& given) const;
    /// The reverse.
    std::string shown(const std::string& stored_name) const;
    bool owns(std::string_view stored_name) const { return !is_user || owner_in(stored_name) == name; }
    /// As `stored`, but throws std::runtime_error for another owner's, whether that exists or not.
    std::string own(const std::string& given) const;
};

bool has_user_role(const covey::net::certified_name& who);
/// Returns whether a command with these options acts as a user.
bool is_user_of(const mesh_options& mesh);
/// Call it in a remote function. Throws std::runtime_error if the caller's link has closed, or a user's name is not one for an owner.
caller caller_of(const covey::context& ctx);

}  // namespace peerd
