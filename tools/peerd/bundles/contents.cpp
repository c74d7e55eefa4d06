#include <peerd/bundles/contents.hpp>

#include <peerd/bundles/image.hpp>

#include <map>

namespace peerd {

sent_items list_contents(const bundle& what) {
    std::map<std::string, const bundle::blob*> blobs;
    for (const bundle::blob& each : what.blobs) blobs[each.hash] = &each;
    sent_items all;
    if (!what.program.empty()) {
        const bundle::blob& program = *blobs.at(what.program);
        all.push_back({"program", program.path.empty() ? "(starts the host's interpreter)" : program.path, program.bytes});
    }
    if (what.hash == what.program) return all;
    const bundle_manifest manifest = bundle_manifest::decode(blobs.at(what.hash)->data);
    for (const bundle_manifest::library& each : manifest.libraries) {
        const bundle::blob& file = *blobs.at(each.blob);
        all.push_back({covey::detail::images::read_text(file.path, 4) == "\177ELF" ? "library" : "script", each.name, file.bytes});
    }
    for (const bundle_manifest::file& each : manifest.files) {
        all.push_back({!each.link.empty() ? "link" : each.blob.empty() ? "folder" : "file", each.path, each.bytes});
    }
    for (const bundle_manifest::file& each : manifest.named) {
        if (each.link.empty()) all.push_back({"file", each.path, each.bytes});
    }
    for (const std::string& each : manifest.layers) all.push_back({"layer", each, blobs.at(each)->bytes});
    return all;
}

}  // namespace peerd
