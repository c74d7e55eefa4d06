#include <peerd/volumes/attachment_records.hpp>

#include <peerd/common/failure.hpp>

#include <covey/wire/codec.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr std::string_view lost_writers_header = "covey-lost-writers 1\n", volume_hold_header = "covey-volume-hold 1\n";

template <std::movable Value>
std::string encode_attachment(std::string_view header, const Value& value) {
    covey::byte_buffer encoded;
    covey::wire::encode(encoded, value);
    return std::string(header).append(covey::as_text(encoded.view()));
}

template <std::default_initializable Value>
Value decode_attachment(std::string_view header, std::string_view stored) {
    if (!stored.starts_with(header))
        throw_failure(failure_code::failed, "a record of a volume's writers is damaged, or needs a newer peerd");
    Value value;
    covey::wire::decode_into(covey::as_bytes_view(stored.substr(header.size())), value);
    return value;
}

}  // namespace

void add_lost_writers(std::vector<lost_writers>& all, const lost_writers& added) {
    constexpr std::size_t max_entries = 64;
    const auto is_alike = [&added](const lost_writers& each) { return each.folder == added.folder && each.is_shared == added.is_shared; };
    const auto found = std::ranges::find_if(all, is_alike);
    lost_writers& entry = found != all.end() ? *found : all.emplace_back(added);
    entry.token = std::max(entry.token, added.token);
    if (all.size() > max_entries) all.erase(std::ranges::min_element(all, {}, &lost_writers::token));
}

std::vector<covey::durable::detail::volume_fence> fences_for(const std::vector<lost_writers>& all, const std::string& folder,
                                                             bool is_shared) {
    std::vector<covey::durable::detail::volume_fence> fences;
    // Beside this folder, shared writers with lower tokens may be alive.
    for (const lost_writers& each : all) {
        if (!(is_shared && each.is_shared) && covey::durable::detail::folders_overlap(folder, each.folder))
            fences.push_back({each.is_shared && folder.size() > each.folder.size() ? folder : each.folder, each.token});
    }
    return fences;
}

std::string encode_lost_writers(const std::vector<lost_writers>& all) { return encode_attachment(lost_writers_header, all); }

std::vector<lost_writers> decode_lost_writers(std::string_view value) {
    return value.empty() ? std::vector<lost_writers>() : decode_attachment<std::vector<lost_writers>>(lost_writers_header, value);
}

std::string encode_volume_hold(const volume_hold& hold) { return encode_attachment(volume_hold_header, hold); }
volume_hold decode_volume_hold(std::string_view value) { return decode_attachment<volume_hold>(volume_hold_header, value); }

}  // namespace peerd
